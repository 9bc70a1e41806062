/** A visit fails by itself if a card opens a dialog, violates the content security policy or asks another origin. */
import { readFile } from 'node:fs/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { lines, Uploader } from '../../features/hub/uploader.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

const ordinary = `---
license: apache-2.0
base_model: [acme/base-7b]
---
<div align="center"><img src="https://foreign.example/logo.png" alt="Acme"></div>

# Acme Chat

A **small** model for chat. Read [the paper](https://foreign.example/paper) and [the settings](./config.json).

| benchmark | score |
|---|---|
| MMLU | 61.2 |

\`\`\`python
model = AutoModel.from_pretrained("team/model")  # <b> is text here
\`\`\`

<details><summary>Training</summary>It took two days.</details>

![The loss](plot.png)
`;

const hostile = `---
license: <img src=x onerror=alert(1)>
base_model: { a: b }
---
<script>alert(1)</script><style>body { display: none }</style><base href="https://foreign.example/">
<link rel="stylesheet" href="https://foreign.example/a.css"><meta http-equiv="refresh" content="0;url=/access">
<iframe src="https://foreign.example/"></iframe><object data="/"></object><embed src="/">
<video src="/a" poster="/b"></video>
<svg onload="alert(1)"><image href="https://foreign.example/"/></svg><math><mi href="javascript:alert(1)">x</mi></math>
<form action="/"><input name="secret" autofocus onfocus="alert(1)"><button>Sign in</button></form>
<p id="root" class="card"
style="position: fixed; background: url(https://foreign.example/)" onclick="alert(1)">styled</p>
<img src="x" onerror="alert(1)" srcset="https://foreign.example/a.png"><img src="/s3?target=/hub/a.png">
<a href="javascript:alert(1)">1</a><a href=" jav&#x09;ascript:alert(1)">2</a><a href="//foreign.example">3</a>
<a href="/access?action=create">4</a><a href="data:text/html,x">5</a><a href="../../other/config.json">6</a>
<noscript><p title="</noscript><img src=x onerror=alert(1)>"></noscript><hr>text</hr></p></div></div>

[7](javascript:alert(1)) ![a](https://foreign.example/a.png) ![b](//foreign.example/b.png)
![c](data:image/png;base64,AA)

The end.
`;

const huge = {
  spans: `<table>${`<tr>${'<td colspan=50 rowspan=50>'.repeat(45)}`.repeat(200)}`,
  wide: `<table><tr>${'<td colspan=50>'.repeat(5_000)}${'<tr><td>'.repeat(7_000)}`,
  accents: `a${'\u0301'.repeat(120_000)}`,
  long: 'A paragraph.\n\n'.repeat(50_000),
  deep: `${'<div><b>'.repeat(30_000)}text`,
  'missing cells': `${'|a'.repeat(250)}\n${'|-'.repeat(250)}\n${'x\n'.repeat(250)}\n`.repeat(170),
};

describe.skipIf(noBrowser)(`model cards${needsBrowser}`, () => {
  const browser = useBrowser();

  async function openCard(readme: string) {
    const site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    onTestFinished(() => site[Symbol.asyncDispose]());
    await site.client().createBucket({ Bucket: 'hub' });
    const hub = new Uploader(`${site.server.endpoint}/_hf/hub`, site.server.credentials);
    await hub.create();
    const config = JSON.stringify({ model_type: 'llama', architectures: ['LlamaForCausalLM'] });
    const picture = await readFile(new URL('../../../docs/console.png', import.meta.url));
    await hub.commit([
      lines.file('README.md', readme),
      lines.file('config.json', config),
      lines.file('plot.png', picture),
    ]);
    const visit = await browser.open(site.admin, site.server.credentials, '/models');
    await visit.page.getByRole('link', { name: 'team/model' }).click();
    return visit;
  }

  test('a card is rendered with its license, task and base model', async () => {
    await using visit = await openCard(ordinary);
    const card = visit.section('Model card');
    await card.getByRole('heading', { name: 'Acme Chat' }).waitFor();
    expect(await card.getByRole('definition').allTextContents()).toEqual([
      'apache-2.0',
      'text-generation',
      'acme/base-7b',
    ]);
    expect(await card.getByRole('cell').allTextContents()).toEqual(['MMLU', '61.2']);
    expect(await card.textContent()).not.toContain('base_model');
    expect(await card.getByRole('link', { name: 'the paper' }).getAttribute('rel')).toContain('noreferrer');
    await expect
      .poll(() => visit.page.evaluate('document.querySelector(".model-card img").naturalWidth'))
      .toBeGreaterThan(0);
    await visit.review('models-card');
    await card.getByRole('link', { name: 'the settings' }).click();
    await visit.page.getByText('LlamaForCausalLM').waitFor();
  });

  test('a hostile card keeps nothing that runs, loads, links or styles', async () => {
    await using visit = await openCard(hostile);
    const card = visit.section('Model card');
    await card.getByText('The end.').waitFor();
    const html = await card.locator('.model-card > div').innerHTML();
    const placeholder = '<span class="model-card-image" title="Only pictures of this revision are loaded.">';
    expect(new Set(html.match(/<[^/][^>]*>/g))).toEqual(new Set(['<p>', '<hr>', placeholder]));
    expect(await card.getByRole('definition').first().textContent()).toBe('<img src=x onerror=alert(1)>');
    if (process.env.CONSOLE_SCREENSHOTS) await visit.review('models-hostile-card');
  });

  test.each(Object.entries(huge))('a huge card leaves the page usable: %s', async (_, readme) => {
    // Each card is also too long, so that the page ends with a note.
    await using visit = await openCard(readme.padEnd(300_000, '\n'));
    const card = visit.section('Model card');
    await card.getByText('Look for README.md among the files.').waitFor();
    expect(await card.locator('*').count()).toBeLessThan(21_000);
    await visit.section('Files').getByRole('link', { name: 'config.json', exact: true }).click();
    await visit.page.getByText('LlamaForCausalLM').waitFor();
  });
});
