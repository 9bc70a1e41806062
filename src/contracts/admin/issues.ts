/** The problems and warnings of `status` as values, so that programs need not read sentences. */
import { type IssueCode, issueCodes, type Severity } from './issue-codes.ts';

/** What an issue is about. A volume is given by its id, and everything else by its name. */
export type Subject = {
  readonly volume?: string | undefined;
  readonly node?: string | undefined;
  /** A server of the catalog's database. */
  readonly member?: string;
  readonly site?: string | undefined;
  readonly buckets?: readonly string[];
  readonly target?: string;
  readonly webhook?: string;
  readonly edge?: string;
  /** A background job, and the code of its error or `stalled`. */
  readonly job?: string;
  readonly errorCode?: string;
};

/** Where a command must run. Without either field, it runs where `status` ran. */
type Place = { readonly node?: string | undefined; readonly site?: string | undefined };

/** `line` is for a shell. A word in capitals, such as PATH, stands for a value that only the operator knows. */
export type Remedy = Place & { readonly line: string };

export type Issue = {
  /** A newer server may send codes that this version does not know. */
  readonly code: IssueCode;
  readonly severity: Severity;
  /** Sentences that say what is wrong and what to do. Their wording can change in any version. */
  readonly message: string;
  readonly about: Subject;
  /**
   * The complete commands in the message: first the remedies, which are often alternatives and can give up data, and
   * then the commands that only show something.
   */
  readonly commands: readonly Remedy[];
};

/** Adds a command to the issue's `commands`, and returns it in backticks for the message. */
export type Offer = (line: string, place?: Place) => string;

/**
 * Creates an issue. A message with commands is a function, so that each command is written once. Commands are not
 * extracted from the message, because it can contain text from clients, such as the key of an object. `offer` is
 * for remedies, and `show` is for commands that only print information.
 */
export function issue(code: IssueCode, about: Subject, text: string | ((offer: Offer, show: Offer) => string)): Issue {
  const [remedies, queries]: [Remedy[], Remedy[]] = [[], []];
  const addTo =
    (commands: Remedy[]): Offer =>
    (line, place) => {
      if (!commands.some((each) => each.line === line)) commands.push({ line, ...place });
      return `\`${line}\``;
    };
  const message = typeof text === 'string' ? text : text(addTo(remedies), addTo(queries));
  return { code, severity: issueCodes[code].severity, message, about, commands: [...remedies, ...queries] };
}

export function messagesOf(issues: readonly Issue[], severity: Severity): string[] {
  return issues.filter((each) => each.severity === severity).map(({ message }) => message);
}

/** An issue without its message, which may need the catalog. */
export type BareIssue = Pick<Issue, 'code' | 'about'>;
