/** A command with a value in it must come from `sh` or `cmd`, because users paste it into a shell. */
import { isTestCode, productPath, type Rule, type Source, type Violation } from './source.ts';

/** The text before a value: an open command at the start of a string or of a line, or after a backtick. */
const openCommand = /(?:^|[`\n]) {0,8}(?:sudo )?(?:copyset|etcdctl|aws|hf|chown|chmod|systemctl) [^`\n]{0,200}$/;
/** The labels of derived keys begin with the product's name too, and have a version. */
const keyLabel = / v\d /;
const message = 'build a printed command with sh or cmd of src/base/shell.ts, which quote its values';

export const quotedCommands: Rule = (sources) =>
  sources.filter(({ path }) => productPath(path) !== undefined && !isTestCode(path)).flatMap(unquotedCommands);

function unquotedCommands({ path, visit, lineOf }: Source): Violation[] {
  const tagged = new Set<number>();
  const starts: number[] = [];
  visit({
    TaggedTemplateExpression: ({ quasi }) => void tagged.add(quasi.start),
    TemplateLiteral: ({ quasis, start }) => {
      if (tagged.has(start)) return;
      const beforeValues = quasis.slice(0, -1).map(({ value }) => value.cooked ?? '');
      if (beforeValues.some((text) => openCommand.test(text) && !keyLabel.test(text))) starts.push(start);
    },
  });
  return starts.map((start) => ({ path, line: lineOf(start), message }));
}
