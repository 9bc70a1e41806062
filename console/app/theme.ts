/** The look of Mantine's components. Mantine's own colors fail WCAG AA, so styles.css defines the ones that we use. */
import { type CSSVariablesResolver, createTheme, type MantineColorsTuple } from '@mantine/core';

const shades = (colors: string) => colors.split(' ') as unknown as MantineColorsTuple;

export const theme = createTheme({
  primaryColor: 'brand',
  primaryShade: 7,
  colors: {
    brand: shades('#eef2fe #dbe3fc #c2d0f9 #a9bcf7 #8fa8f5 #6f8dee #4a6be0 #3355cf #2945ae #22398c'),
    red: shades('#fdf0ef #fbdcda #f8bfbb #f5a09a #f2857e #e8625a #d8433a #c02d25 #a1241d #831d17'),
    dark: shades('#e6e9ee #c3c9d3 #a0a9b7 #7d8797 #343b47 #282e38 #1f242d #181c23 #13161c #0e1015'),
  },
  defaultRadius: 'md',
  fontFamily: 'Inter, system-ui, -apple-system, "Segoe UI", Roboto, sans-serif',
  fontFamilyMonospace: 'ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace',
  fontSizes: { xs: '0.75rem', sm: '0.875rem', md: '0.875rem', lg: '1rem', xl: '1.25rem' },
  headings: {
    fontWeight: '600',
    sizes: { h1: { fontSize: '1.5rem' }, h2: { fontSize: '1rem' }, h3: { fontSize: '0.875rem' } },
  },
  respectReducedMotion: true,
  cursorType: 'pointer',
  components: {
    Button: { defaultProps: { fw: 500 } },
    CloseButton: { defaultProps: { 'aria-label': 'Close' } },
    Table: { defaultProps: { verticalSpacing: 'sm', horizontalSpacing: 'lg' } },
  },
});

const colors = {
  '--mantine-color-text': 'var(--text)',
  '--mantine-color-dimmed': 'var(--dimmed)',
  '--mantine-color-placeholder': 'var(--dimmed)',
  '--mantine-color-body': 'var(--surface)',
  '--mantine-color-anchor': 'var(--accent)',
  '--mantine-color-error': 'var(--bad)',
};

export const cssVariables: CSSVariablesResolver = () => ({ variables: {}, light: colors, dark: colors });
