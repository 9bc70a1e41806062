/** The parameters that AssumeRole and AssumeRoleWithWebIdentity share, with the limits of AWS. */
import { stsError } from './protocol.ts';

export type RoleRequest = {
  readonly roleArn: string;
  readonly name: string;
  readonly sessionName: string;
  readonly seconds: number | undefined;
  readonly policy: string | undefined;
};

const shared = ['Action', 'Version', 'RoleArn', 'RoleSessionName', 'DurationSeconds', 'Policy'];

/**
 * `own` is the operation's further parameter. Others are refused, because ignoring `PolicyArns` would grant more than
 * was asked for. The account in the ARN is ignored: a store has only one, and its id changes when it joins a group.
 */
export function readRoleRequest(parameters: URLSearchParams, own: string): RoleRequest {
  for (const [name, value] of parameters) {
    if (value === '' || name === own || shared.includes(name)) continue;
    throw invalid(`The parameter ${name.slice(0, 64)} is not supported`);
  }
  const roleArn = parameters.get('RoleArn') ?? '';
  const [, name] = /^arn:aws:iam::\d{12}:role\/([\w+=,.@-]{1,64})$/.exec(roleArn) ?? [];
  if (name === undefined)
    throw invalid('RoleArn must be arn:aws:iam::ACCOUNT:role/NAME, as `copyset role ls` shows it');
  const sessionName = parameters.get('RoleSessionName') ?? '';
  if (!/^[\w+=,.@-]{2,64}$/.test(sessionName))
    throw invalid('RoleSessionName must have 2 to 64 letters, digits and the characters + = , . @ _ -');
  const duration = parameters.get('DurationSeconds');
  if (duration !== null && (!/^\d{3,9}$/.test(duration) || Number(duration) < 900))
    throw invalid('DurationSeconds must be at least 900');
  const seconds = duration === null ? undefined : Number(duration);
  return { roleArn, name, sessionName, seconds, policy: parameters.get('Policy') ?? undefined };
}

/** MinIO's clients send no role. Their signatures may be malformed as well, so this check comes first. */
export function requireRole(parameters: URLSearchParams): void {
  if (parameters.get('RoleArn')) return;
  throw invalid(
    'A request without RoleArn is not supported. Create a role with `copyset role create`, and send its ARN',
  );
}

function invalid(message: string) {
  return stsError('ValidationError', message);
}
