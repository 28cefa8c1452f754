/** Checks an SSH certificate against a rule's `ssh` constraints, and derives the constraints that allow just one. */

import { isRecord } from '../../broker/base/unknown.ts';
import type { Facts } from '../decision.ts';
import { formatDuration } from '../names/duration.ts';
import { matchesText } from '../names/text-pattern.ts';
import { DEFAULT_SSH_TYPE } from '../schema/defaults.ts';

/** Unlike in other content constraints, an absent list allows nothing, because a certificate grants a login. */
export interface SshConstraints {
  readonly principals: readonly string[];
  readonly maxLifetimeMs: number;
  /** Defaults to `user`. */
  readonly types?: readonly string[] | undefined;
  readonly keyIds?: readonly string[] | undefined;
  readonly extensions?: readonly string[] | undefined;
  readonly criticalOptions?: readonly string[] | undefined;
}

export function sshGaps(constraint: SshConstraints, facts: Facts): readonly string[] {
  const {
    types = [DEFAULT_SSH_TYPE],
    keyIds = [],
    extensions = [],
    criticalOptions = [],
    maxLifetimeMs,
  } = constraint;
  const { type, principals, keyId, lifetime } = facts;
  const matches = (patterns: readonly string[], value: unknown): boolean =>
    typeof value === 'string' && patterns.some((pattern) => matchesText(pattern, value));
  const names = Array.isArray(principals) ? principals : [];
  const options = optionTexts(facts['criticalOptions']);
  const missing = new Set(criticalOptions.map(nameOf)).difference(new Set(options.map(nameOf)));
  return [
    !matches(types, type) && 'ssh certificate type is not among `types`',
    names.length === 0 && 'ssh `principals` is missing',
    !names.every((name) => matches(constraint.principals, name)) &&
      'ssh `principals` includes a value that is not allowed by the rule',
    !(typeof lifetime === 'bigint' && Number(lifetime) * 1000 <= maxLifetimeMs) &&
      `ssh lifetime is over ${formatDuration(maxLifetimeMs)}`,
    keyId !== '' && !matches(keyIds, keyId) && 'ssh key ID is not among `keyIds`',
    !areListed(optionTexts(facts['extensions']), extensions) &&
      'ssh certificate has an extension that is not among `extensions`',
    !areListed(options, criticalOptions) &&
      'ssh certificate has a critical option that is not among `criticalOptions`',
    ...[...missing].map((name) => `ssh critical option \`${name}\` is missing`),
  ].filter((gap) => gap !== false);
}

/** Returns the narrowest `ssh` section that allows a certificate, as one line of YAML. */
export function narrowestSshSection(facts: Facts): string {
  const { type, principals, keyId, lifetime } = facts;
  const section = {
    types: [type],
    principals,
    maxLifetime: formatDuration(Number(lifetime) * 1000),
    keyIds: keyId === '' ? [] : [keyId],
    extensions: optionTexts(facts['extensions']),
    criticalOptions: optionTexts(facts['criticalOptions']),
  };
  return JSON.stringify(section, (_, value) =>
    Array.isArray(value) && value.length === 0 ? undefined : value,
  );
}

const nameOf = (option: string): string => option.split('=', 1)[0]!;

function optionTexts(options: unknown): string[] {
  const entries = Object.entries(isRecord(options) ? options : {});
  return entries.map(([name, value]) => (value === '' ? name : `${name}=${value}`));
}

/** Values are not globs: `10.*` would match `10.0.0.1,0.0.0.0/0`, and `backup *` would match `backup; sh`. */
function areListed(options: readonly string[], allowed: readonly string[]): boolean {
  return options.every((option) => allowed.includes(option) || allowed.includes(`${nameOf(option)}=*`));
}
