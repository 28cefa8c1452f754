/** Implements `lastmile workload add`. Each step is idempotent, and the rule that grants access comes last. */

import { isDeepStrictEqual } from 'node:util';
import { type KeyPurpose, purposeOf } from '../../../../hsm-adapters/algorithms.ts';
import { isKeyName, isReservedKeyName } from '../../../../policy/names/key-name.ts';
import { OPERATIONS, type Operation, PURPOSE_OF } from '../../../../policy/operations.ts';
import { patternsOverlap } from '../../../../policy/rule/pattern.ts';
import { formatYaml } from '../../../../policy/source/edit.ts';
import type { SourceIssue } from '../../../../policy/source/source-issue.ts';
import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { ENVELOPE_OPERATIONS } from '../../../client/envelope/operations.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { requireDelivered, stepsText } from '../../broker-files/remaining-steps.ts';
import type { Answer } from '../../runner/answer.ts';
import type { Input } from '../../runner/runner.ts';
import { fields } from '../../shared/output.ts';
import { gainsField } from '../../shared/policy-gains.ts';
import { createKeyIfAbsent } from '../keys/create-if-absent.ts';
import { proposalText } from '../policy/proposal.ts';
import { fileStep, findProfile, planWorkloadFiles, profileIdentity, readClientPast } from './client-files.ts';
import { allowingRules, allowingText, refuseCoveredRequest } from './covering-rules.ts';
import { type AddFlags, DRY_RUN_TEXT } from './flags.ts';
import {
  type CallerTerms,
  changeConfig,
  configHeading,
  type Instance,
  openInstance,
  type PolicyChange,
  planPolicy,
  policyStep,
  requireProposable,
  rulePrefix,
} from './instance.ts';
import { planJwtIdentity } from './jwt-identity.ts';
import { untiedWarnings } from './networks.ts';
import { decidingVersion, refuseMixedSigning } from './raw-signing.ts';
import { planRules } from './rule-edit.ts';

const DEFAULT_ALGORITHM = { sign: 'ES256', encrypt: 'A256GCM', mac: 'HS256' } as const;
/** A rule that issues certificates is narrow only with a list of names, which its author must write. */
const ALLOWABLE = OPERATIONS.filter((name) => PURPOSE_OF[name] && !name.endsWith('certificate'));
const ACCEPTED = [...ALLOWABLE, ...Object.keys(ENVELOPE_OPERATIONS)];

export async function addWorkload(
  client: ControlClient,
  { args: { name }, flags, context, say }: Input<{ name: string }, AddFlags>,
): Promise<Answer> {
  const { key, dryRun = false } = flags;
  const purpose = checkedPurpose(flags);
  const instance = await openInstance(context, flags.instance, client);
  const { config, mustPropose } = instance;
  const jwt = await planJwtIdentity(context, instance, name, flags);
  // With `claim-key`, --key names a pool, which `keys pool fill` fills.
  const isPool = flags.allow.includes('claim-key');
  const pattern = isPool ? `${key}/*` : key;
  const given = jwt?.terms ?? (flags.spiffeId ? { workloads: [flags.spiffeId] } : undefined);
  const defaultId = `spiffe://${config.trustDomain}/workload/${name}`;
  const past = await readClientPast(instance, name, flags.spiffeId ?? defaultId);
  const caller = callerTerms(instance, { name, defaultId, isRemoved: past.removed.length > 0 }, given);
  const [spiffeId = ''] = caller.workloads;
  const { rule, besideQuorum, added, isEdited, edit } = planRules({
    instance,
    name,
    flags,
    pattern,
    caller,
    jwt,
  });
  const ids = [rule, ...besideQuorum].map(({ id }) => id);
  const request = { name, spiffeId, ids, keys: pattern, operations: added };
  const change = await planPolicy(instance, edit, [], (draft, issues) =>
    refuseCoveredRequest(draft, issues, request),
  );
  // A generated rule pins every claim, even if workloads share an ID.
  const wider = change.loaded.rules.find(
    (one) =>
      one.effect === 'allow' &&
      one.workloads.some(
        (pattern) =>
          !(pattern.exact && one.id.startsWith('workload.')) &&
          jwt?.admitted.some((newIds) => patternsOverlap(pattern, newIds)),
      ),
  );
  if (wider)
    throw new CliError(
      EXIT.failed,
      `adding ${name} admits ${jwt?.admitted.map(({ text }) => text).join(', ')}, to which the rule ${wider.id} would grant access too`,
      {
        advice: `narrow that rule; or, if you intend this, set these in ${config.file} and reload it first: ${jwt?.changes.join('; ')}`,
      },
    );
  const newKey = isPool ? undefined : await planKey(client, flags, purpose, change, added);
  const coveredBy = allowingRules(change.loaded, { ...request, operations: [...new Set(flags.allow)] });
  const files = await planWorkloadFiles(context, instance, { ...past, name, spiffeId }, flags, jwt);
  const { profile, certificate } = files;
  const configChanges = jwt?.changes ?? [];

  const ruleStep = isEdited ? policyStep(instance) : 'keep';
  const rulesText = formatYaml([rule, ...besideQuorum]);
  const plan = fields([
    ['identity', spiffeId],
    ['JWT audience', jwt?.audience],
    ['certificate', fileStep(certificate, past.removed)],
    ['profile', fileStep(profile, past.removed)],
    isPool
      ? [
          'key pool',
          `fill it with ${lastmileLine`keys pool fill ${key} --algorithm ${flags.algorithm ?? 'ES256'}`}`,
        ]
      : ['key', newKey ? `create ${key} (${purpose}, ${newKey.algorithms[0]})` : `keep ${key}`],
    ['configuration', configChanges[0] && [configHeading(instance), ...configChanges]],
    ['rule', [ruleStep, ...rulesText.trimEnd().split('\n')]],
    ['also covered', coveredBy.map(allowingText)],
    gainsField(change.gains),
  ]);
  await say(plan);
  const result = {
    name,
    spiffeId,
    key,
    isNewKey: newKey !== undefined,
    rule,
    besideQuorum,
    coveredBy,
    profile,
    certificate,
    audience: jwt?.audience,
    configChanges,
    gains: change.gains,
    changed: [files.isNew, newKey, isEdited, configChanges.length].some(Boolean),
    dryRun,
  };
  for (const { path, message } of warningsAbout(change.loaded, ids)) context.warn?.(`${path}: ${message}`);
  for (const warning of untiedWarnings(change.loaded, rule, spiffeId)) context.warn?.(warning);
  if (dryRun) return { json: result, text: () => DRY_RUN_TEXT };

  await files.create();
  if (newKey) await createKeyIfAbsent(client, newKey);
  if (jwt) await changeConfig(instance, jwt);
  await requireProposable(
    instance,
    change.content,
    'the rule cannot be proposed until the broker has its issuer',
  );
  const reason = `allow the workload ${name} to use ${key}`;
  const proposal = await change.apply(reason, { atOnce: flags.atOnce });
  const steps = new Set([...instance.steps, ...(files.steps ?? [])]);
  const done = `Done. To check it, run this as the workload: ${lastmileLine`keys mine --as ${name} --instance ${flags.instance}`}\n`;
  const parts = [proposal ? proposalText(proposal) : '', stepsText(steps)];
  // The broker needs its new settings before the rule is activated.
  if (instance.steps.size > 0) parts.reverse();
  const text = parts.join('') || done;
  const undelivered = mustPropose ? new Set<string>() : instance.steps;
  return {
    json: { ...result, proposal, nextSteps: [...steps] },
    text: () => `\n${text}`,
    verdict: () => requireDelivered(instance, undelivered),
  };
}

function warningsAbout({ rules, warnings }: PolicyChange['loaded'], ids: readonly string[]): SourceIssue[] {
  const own = rules.filter(({ id }) => ids.includes(id));
  return warnings.filter(({ path, message }) =>
    own.some(({ id, index }) => path.startsWith(`rules[${index}]`) || message.includes(id)),
  );
}

function checkedPurpose({ key, allow, algorithm }: AddFlags): KeyPurpose {
  if (!isKeyName(key) || isReservedKeyName(key))
    throw new CliError(
      EXIT.usage,
      `--key needs one name outside lastmile/, such as orders/jwt, not ${JSON.stringify(key)}`,
    );
  const unknown = allow.find((one) => !ALLOWABLE.includes(one as Operation));
  if (unknown !== undefined) {
    throw new CliError(EXIT.usage, `--allow accepts ${ACCEPTED.join(', ')}, not ${JSON.stringify(unknown)}`, {
      advice: 'for certificates and random bytes, write the rule yourself: see docs/guides/write-policy.md',
    });
  }
  const [purpose, other] = new Set([
    ...allow.map((one) => PURPOSE_OF[one as Operation]),
    algorithm && purposeOf(algorithm),
  ]);
  if (other)
    throw new CliError(
      EXIT.usage,
      `a key has one purpose, but these options need both ${purpose} and ${other}`,
    );
  return purpose!;
}

/** A name has one identity. Without identity options, a further rule repeats the terms of the workload's first. */
function callerTerms(
  instance: Instance,
  { name, defaultId, isRemoved }: { name: string; defaultId: string; isRemoved: boolean },
  given: CallerTerms | undefined,
): CallerTerms {
  const first = instance.rules.find(({ id, effect }) => id.startsWith(rulePrefix(name)) && effect !== 'deny');
  const inFiles = profileIdentity(instance, name);
  const { workloads, evidence, proof, when } = given ?? first ?? { workloads: [inFiles || defaultId] };
  const taken = [first?.workloads, inFiles === undefined || isRemoved ? undefined : [inFiles]].find(
    (ids) => ids && !isDeepStrictEqual(ids, workloads),
  );
  if (taken)
    throw new CliError(EXIT.failed, `the name ${name} belongs to ${taken.join(', ') || 'another identity'}`, {
      advice: `choose another name, or run ${lastmile`workload remove ${name}`} and delete its files in client/`,
    });
  const profile = findProfile(instance, name);
  if (!given && (first ? evidence && !profile : profile?.evidence))
    throw new CliError(
      EXIT.usage,
      `${name} authenticates with evidence: repeat its identity options, such as --github`,
    );
  return { workloads, ...(evidence && { evidence }), ...(proof && { proof }), ...(when && { when }) };
}

/** Returns the key to create, or undefined if a suitable one exists. */
async function planKey(
  client: ControlClient,
  { key, algorithm }: AddFlags,
  purpose: KeyPurpose,
  change: PolicyChange,
  added: readonly string[],
): Promise<Parameters<typeof createKeyIfAbsent>[1] | undefined> {
  const versions = (await client.admin('ListKeyVersions', {})).keys.filter((one) => one.key === key);
  const version = decidingVersion(versions);
  refuseMixedSigning(key, version, added, change);
  if (version === undefined) return { key, purpose, algorithms: [algorithm ?? DEFAULT_ALGORITHM[purpose]] };
  if (
    version.purpose === purpose &&
    version.state === 'active' &&
    (!algorithm || version.algorithms.includes(algorithm))
  )
    return undefined;
  throw new CliError(
    EXIT.failed,
    `${key} exists (${version.state}, ${version.purpose}, ${version.algorithms.join(', ')}), but the workload needs an active ${algorithm ?? purpose} key`,
  );
}
