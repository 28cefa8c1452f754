/** Plans the rules that `workload add` writes for one key. They are one edit, so no operation is ever without its terms. */

import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { GENERATED_JWT } from '../../../../policy/rule/generated-jwt.ts';
import { removeYamlValues, setYamlValue } from '../../../../policy/source/edit.ts';
import { WITHOUT_APPROVAL } from '../../../../policy/terms/quorum.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AddFlags } from './flags.ts';
import { type CallerTerms, type Instance, rulePrefix } from './instance.ts';
import type { JwtIdentity } from './jwt-identity.ts';
import { networksToWrite } from './networks.ts';
import { limitsToWrite, quorumToWrite, type WrittenRule, windowsToWrite } from './strict-terms.ts';

interface Request {
  readonly instance: Instance;
  readonly name: string;
  readonly flags: AddFlags;
  /** The key's name, or the pattern of a pool. */
  readonly pattern: string;
  readonly caller: CallerTerms;
  readonly jwt: JwtIdentity | undefined;
}

interface RuleEdit {
  readonly rule: WrittenRule;
  /** Beside a quorum, one rule for each operation that cannot require approval. */
  readonly besideQuorum: readonly WrittenRule[];
  /** The operations that none of these rules had. */
  readonly added: readonly string[];
  readonly isEdited: boolean;
  edit(text: string): string;
}

/** @throws CliError if an existing rule has other terms than the options ask for */
export function planRules(request: Request): RuleEdit {
  const { instance, name, flags, pattern, caller, jwt } = request;
  // The parser's objects have no prototype, and would differ from all others.
  const rules: readonly WrittenRule[] = structuredClone(instance.rules);
  const id = ruleId(name, flags.key);
  const old = rules.find((one) => one.id === id);
  if (old && (!isAllowRuleFor(old, pattern) || (jwt && old.when !== caller.when))) {
    throw new CliError(
      EXIT.failed,
      `the rule ${id} exists with other terms: edit it, or choose another name`,
    );
  }
  const separate = [...WITHOUT_APPROVAL].flatMap((operation) => separateRule(request, operation) ?? []);
  const kept = [old ?? [], separate].flat().flatMap(({ operations }) => operations);
  const added = [...new Set(flags.allow)].filter((one) => !kept.includes(one));
  const wanted = [...(old?.operations ?? []), ...added];
  const hasQuorum = (flags.quorum ?? old?.quorum) !== undefined;
  const apart = wanted.filter((operation) => hasQuorum && WITHOUT_APPROVAL.has(operation));
  const operations = wanted.filter((operation) => !apart.includes(operation));
  if (hasQuorum && operations.length === 0) {
    throw new CliError(EXIT.usage, `${flags.allow.join(', ')} cannot require approval: omit --quorum`);
  }

  const { workloads, ...evidence } = caller;
  const plain = { id, workloads, keys: [pattern], ...old, operations };
  const rule = {
    ...plain,
    ...networksToWrite(instance, name, old, flags.network),
    // A rule that has the operation already is its author's.
    ...(added.includes('sign-jwt') && { jwt: GENERATED_JWT }),
    ...(old === undefined && evidence),
    ...quorumToWrite(plain, flags, jwt ? [jwt.issuer] : instance.config.attestation.issuers),
    ...windowsToWrite(plain, flags),
    ...limitsToWrite(plain, flags),
  };
  const besideQuorum = [
    ...separate.map((one) => tightened(request, one)),
    ...apart.map((operation) => newSeparateRule(request, rule, operation, old)),
  ];
  const changed = [rule, ...besideQuorum].filter(
    (one) => !rules.some((other) => isDeepStrictEqual(one, other)),
  );
  for (const one of changed) refuseSharedRule(one, request);
  return {
    rule,
    besideQuorum,
    added,
    isEdited: changed.length > 0,
    edit: (text) => withRules(text, rules, changed),
  };
}

/** Uses a hash of the key's name if the readable form would be ambiguous or too long. */
function ruleId(name: string, key: string): string {
  const id = rulePrefix(name) + key.replaceAll('/', '.');
  if (id.length <= 64 && !key.includes('.')) return id;
  return rulePrefix(name) + createHash('sha256').update(key).digest('hex').slice(0, 14);
}

function isAllowRuleFor({ effect, keys }: WrittenRule, pattern: string): boolean {
  return effect !== 'deny' && keys?.includes(pattern) === true;
}

function separateRule(
  { instance, name, flags, pattern }: Request,
  operation: string,
): WrittenRule | undefined {
  const id = ruleId(name, `${flags.key}/${operation}`);
  return structuredClone(instance.rules.find((one) => one.id === id && isAllowRuleFor(one, pattern)));
}

/** `verify` keeps the windows and limits that it had, but gets no new ones: anyone with the public key can do the same. */
function newSeparateRule(
  { name, flags, pattern }: Request,
  rule: WrittenRule,
  operation: string,
  old: WrittenRule | undefined,
): WrittenRule {
  const { workloads, networks, evidence, proof, when } = rule;
  const former = old?.operations.includes(operation) ? old : undefined;
  const { windows, limits } = (operation === 'verify' ? former : rule) ?? {};
  const terms = Object.entries({ networks, evidence, proof, when, windows, limits });
  return {
    id: ruleId(name, `${flags.key}/${operation}`),
    workloads,
    keys: [pattern],
    operations: [operation],
    ...Object.fromEntries(terms.filter(([, value]) => value !== undefined)),
  };
}

function tightened({ instance, name, flags }: Request, rule: WrittenRule): WrittenRule {
  const tied = { ...rule, ...networksToWrite(instance, name, rule, flags.network) };
  if (rule.operations.includes('verify')) return tied;
  return { ...tied, ...windowsToWrite(rule, flags), ...limitsToWrite(rule, flags) };
}

function refuseSharedRule({ workloads, keys = [] }: WrittenRule, { name, caller }: Request): void {
  if (keys.length <= 1 && workloads.every((one) => one === caller.workloads[0] && !one.includes('*'))) return;
  throw new CliError(
    EXIT.failed,
    `a rule of ${name} now covers other keys or workloads too: edit the policy by hand`,
  );
}

function withRules(text: string, rules: readonly WrittenRule[], changed: readonly WrittenRule[]): string {
  let edited = text;
  let count = rules.length;
  for (const rule of changed) {
    const old = rules.find(({ id }) => id === rule.id);
    edited = old
      ? withChanges(edited, rules.indexOf(old), old, rule)
      : setYamlValue(edited, ['rules', count++], rule);
  }
  return edited;
}

/** Keeps the formatting of the rule. Removes operations last, so that their list is never empty. */
function withChanges(text: string, index: number, old: WrittenRule, rule: WrittenRule): string {
  const at = ['rules', index];
  let edited = text;
  const added = rule.operations.filter((one) => !old.operations.includes(one));
  for (const [i, operation] of added.entries()) {
    edited = setYamlValue(edited, [...at, 'operations', old.operations.length + i], operation);
  }
  for (const [field, value] of Object.entries(rule)) {
    if (!Object.hasOwn(old, field)) edited = setYamlValue(edited, [...at, field], value);
  }
  const moved = [...old.operations.entries()].filter(([, one]) => !rule.operations.includes(one));
  return removeYamlValues(
    edited,
    moved.map(([i]) => [...at, 'operations', i]),
  );
}
