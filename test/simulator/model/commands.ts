/** Records what an operator may conclude from a command and its exit code. */

import { checkApproval } from './governance.ts';
import type { Model } from './model.ts';
import type { CommandResult } from './outcome.ts';
import { KEYS } from './terms.ts';

interface Change {
  readonly model: Model;
  readonly person: string;
  /** The command's JSON, if the broker accepted it. */
  readonly answer?: unknown;
  impose(restriction: string): void;
  lift(restriction: string): void;
}

const EFFECTS: [RegExp, (change: Change, ...words: string[]) => void][] = [
  [/^freeze (\S+ \S+)/, ({ impose }, subject) => impose(`freeze ${subject}`)],
  [/^unfreeze (\S+ \S+)/, ({ lift }, subject) => lift(`freeze ${subject}`)],
  [/^client remove/, removePerson],
  [/^unfreeze rule (?:ledger|validator)/, resumeGuards],
  [/^tokens drain (\S+)/, ({ impose }, token) => impose(`drain ${token}`)],
  [/^tokens (?:undrain|readmit) (\S+)/, ({ lift }, token) => lift(`drain ${token}`)],
  [/^certificates revoke --serial (\S+)/, ({ impose }, serial) => impose(`revoke ${serial}`)],
  [
    /^(?!.* --still-decrypt)keys (suspend|deactivate|compromise|destroy) (\S+)/,
    ({ impose }, verb, version) => impose(`${verb} ${version}`),
  ],
  [/^keys (?:resume|deactivate|compromise|destroy) (\S+)/, ({ lift }, version) => lift(`suspend ${version}`)],
  [/^keys resume (\S+)/, ({ model }, version) => model.holds.resumed(version)],
  [/^keys (?:resume|compromise) (\S+)/, ({ lift }, version) => lift(`destroy ${version}`)],
  [/^keys compromise (\S+) --still-decrypt/, reportTheft],
  [/^keys unknown.* --adopt/, doubtStillDecrypt],
  [/^keys compromise (\S+)/, ({ model }, version) => model.holdings.giveUp(version)],
  [
    /^keys destroy (\S+).* --(?:abandon|without|despite-gaps)/,
    ({ model }, version) => {
      // Every MAC version needs the option. Recent reads still protect it, unless the option accepts a gap in them.
      const mayHideReads = model.mayHaveGaps || model.clocks.mayDoubtReads();
      if (!version.startsWith(`${KEYS.mac}@`) || mayHideReads) model.holdings.giveUp(version);
    },
  ],
  [
    /^keys destroy (\S+)(.*)/,
    ({ model, answer }, version, options) => model.holdings.scheduled(version, options, answer?.[0]),
  ],
  [/^keys min-decrypt-version (\S+)@(\d+)( --lower)?/, setMinimum],
  [/^approvals approve (\S+)/, ({ model, person }, id) => model.approvals.voted(id, person)],
  [/^approvals (?:reject|withdraw) (\S+)/, ({ impose }, id) => impose(`close ${id}`)],
  [/^policy activate --hash (\S+)/, activatePolicy],
  // The file is named after the policy that it leads to.
  [/^(?:policy|tenants) apply (\S+)\.yaml/, activatePolicy],
  [/^cluster go-on/, ({ model }) => model.restrictions.doubtStored()],
  [/--reason|^approvals withdraw/, ({ model }) => model.approvals.forgetGrants()],
];

/** With these reasons, a broker says that it cannot work, and not that the command is wrong. */
const UNAVAILABLE = /UNAVAILABLE|UNREACHABLE|BUSY|DEADLINE_EXCEEDED|CONNECTION_LOST|AUDIT_INCONSISTENT/;
/** After exit code 5, the member has stored these restrictions. */
const STORED_LOCALLY = /^(freeze|keys (suspend|deactivate|compromise)|approvals reject) /;

export function recordCommand(model: Model, host: string, person: string, result: CommandResult): void {
  const { line, code, refusal, answer, isUnsent } = result;
  if (UNAVAILABLE.test(refusal?.reason))
    model.requireAccident({ host, workload: 'operator', refusal }, `\`${line}\``);
  checkApproval(model, host, result);
  const isRefused = code !== 5 && refusal?.performed === 'no' && refusal.metadata?.applied === undefined;
  if (code === 2 || isRefused) return;
  // The simulated issuer has no CRL, which does not keep the broker from storing a revocation.
  const isDone = code === 0 || (code === 5 && answer?.withoutCrl > 0 && !result.isUnconfirmed);
  const isConfirmed = isDone && !isUnsent && !line.includes('--stage');
  const isStored = (code === 5 || isUnsent) && STORED_LOCALLY.test(line);
  const change = {
    ...changeBy(model, person, isConfirmed, isStored ? host : undefined),
    answer: code === 0 || code === 5 ? answer : undefined,
  };
  for (const [pattern, apply] of EFFECTS) {
    const match = pattern.exec(line);
    if (match !== null) apply(change, ...match.slice(1));
  }
  if (line.startsWith('keys import') && code === 0)
    model.imports.push({ ...(answer.version ?? answer.versions[0]), order: model.order });
  if (line.startsWith('keys unknown --adopt') && answer?.some(({ key }) => key === KEYS.vault))
    model.spends.hasAdoptedRecords = true;
  if (line.startsWith('keys pool fill') && code === 0)
    model.spends.pool = { order: model.order, unused: answer.unused };
  if (line.startsWith('approvals approve') && answer?.state === 'approved' && model.situation.isHealthy)
    model.approvals.granted(answer.id);
  if (line.startsWith('approvals approve') && code === 0)
    model.approvals.checkRepeat(answer.id, answer.earlierRejections);
  if (line.startsWith('approvals reject') && code === 0) model.approvals.rejected(answer.id);
  const { spentRules = [], frozenRules = [] } = answer?.newLog ?? answer ?? {};
  if (spentRules.length > 0) model.spends.exhaust(model.now());
  for (const rule of frozenRules) change.impose(`freeze rule ${rule}`);
}

export function changeBy(model: Model, person: string, isConfirmed: boolean, storedAt?: string): Change {
  const order = ++model.order;
  // A member that is out of touch learns of a permissive change late, and may send its own restriction again.
  const isLiftCertain = isConfirmed && model.situation.isHealthy;
  return {
    model,
    person,
    impose: (name) => model.restrictions.set(name, 'confirmed', { isCertain: isConfirmed, order, storedAt }),
    lift: (name) => model.restrictions.set(name, 'lifted', { isCertain: isLiftCertain, order }),
  };
}

function reportTheft({ impose }: Change, version: string): void {
  impose(`steal ${version}`);
  impose(`deactivate ${version}`);
}

/** A stolen version that the state had lost is adopted as compromised, without `--still-decrypt`. */
function doubtStillDecrypt({ model: { restrictions, order } }: Change): void {
  for (const version of restrictions.subjects('steal'))
    restrictions.set(`compromise ${version}`, 'confirmed', { isCertain: false, order });
}

function removePerson({ answer, impose }: Change): void {
  for (const { kind, subject } of answer?.freezes ?? []) impose(`freeze ${kind} ${subject}`);
}

function resumeGuards({ model }: Change): void {
  model.spends.guardsResumedAt = model.order;
  model.verdicts.excuse('unfrozenGuards');
}

function setMinimum({ model, impose, lift }: Change, key: string, minimum: string, lower?: string): void {
  if (lower === undefined) {
    for (let version = 1; version < Number(minimum); version++) impose(`below-minimum ${key}@${version}`);
    return;
  }
  for (const version of model.restrictions.subjects('below-minimum')) {
    if (Number(version.split('@')[1]) >= Number(minimum)) lift(`below-minimum ${version}`);
  }
}

export function activatePolicy({ model, impose, lift }: Change, hash: string): void {
  for (const [name, applies] of restrictionsOf(model, hash)) {
    if (applies) impose(name);
    else lift(name);
  }
}

/** Says which restrictions apply while a policy is active, and which do not. */
export function restrictionsOf({ policies }: Model, hash: string): [string, boolean][] {
  const { hasContractor, hasCheckout, governs } = policies.get(hash);
  return [
    ...policies.keys().map((other) => [`activate ${other}`, other === hash]),
    ['remove contractor', !hasContractor],
    ['remove checkout', !hasCheckout],
    ['require lifecycle', governs.includes('lifecycle')],
    ['require governance', governs.includes('governance')],
  ];
}
