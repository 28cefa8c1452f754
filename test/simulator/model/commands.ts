/** Records what an operator may conclude from a command and its exit code. */

import type { Model } from './model.ts';
import type { CommandResult } from './outcome.ts';
import { KEYS } from './terms.ts';

interface Change {
  readonly model: Model;
  readonly person: string;
  impose(restriction: string): void;
  lift(restriction: string): void;
}

const EFFECTS: [RegExp, (change: Change, ...words: string[]) => void][] = [
  [/^freeze (\S+ \S+)/, ({ impose }, subject) => impose(`freeze ${subject}`)],
  [/^unfreeze (\S+ \S+)/, ({ lift }, subject) => lift(`freeze ${subject}`)],
  [/^unfreeze rule ledger/, resumeGuards],
  [/^tokens drain (\S+)/, ({ impose }, token) => impose(`drain ${token}`)],
  [/^tokens (?:undrain|readmit) (\S+)/, ({ lift }, token) => lift(`drain ${token}`)],
  [/^certificates revoke --serial (\S+)/, ({ impose }, serial) => impose(`revoke ${serial}`)],
  [
    /^keys (suspend|deactivate|compromise|destroy) (\S+)/,
    ({ impose }, verb, version) => impose(`${verb} ${version}`),
  ],
  [/^keys (?:resume|deactivate|compromise|destroy) (\S+)/, ({ lift }, version) => lift(`suspend ${version}`)],
  [/^keys (?:resume|compromise) (\S+)/, ({ lift }, version) => lift(`destroy ${version}`)],
  [/^keys compromise (\S+)/, ({ model }, version) => model.holdings.giveUp(version)],
  [
    /^keys destroy (\S+).* --(?:abandon|without|despite-gaps)/,
    ({ model }, version) => model.holdings.giveUp(version),
  ],
  [
    /^keys destroy (\S+)(.*)/,
    ({ model }, version, options) => model.holdings.scheduled(version, options.includes('--despite-reads')),
  ],
  [/^keys destroy (\S+)@(\d+)/, giveUpSignatures],
  [/^keys min-decrypt-version (\S+)@(\d+)( --lower)?/, setMinimum],
  [
    /^approvals approve (\S+)/,
    ({ model, person }, id) => model.spends.approvals.get(id).voters.getOrInsert(person, model.now()),
  ],
  [/^approvals (?:reject|withdraw) (\S+)/, ({ impose }, id) => impose(`close ${id}`)],
  [/^policy activate --hash (\S+)/, activatePolicy],
];

export function recordCommand(model: Model, person: string, result: CommandResult): void {
  const { line, code, refusal, answer, isUnsent } = result;
  const isRefused = code !== 5 && refusal?.performed === 'no' && refusal.metadata?.applied === undefined;
  if (code === 2 || isRefused) return;
  const change = changeBy(model, person, code === 0 && !isUnsent && !line.includes('--stage'));
  for (const [pattern, apply] of EFFECTS) {
    const match = pattern.exec(line);
    if (match !== null) apply(change, ...match.slice(1));
  }
  if (line.startsWith('keys import') && code === 0)
    model.imports.push({ ...(answer.version ?? answer.versions[0]), order: model.order });
  if (line.startsWith('keys pool fill') && code === 0)
    model.spends.pool = { order: model.order, unused: answer.unused };
  if (line.startsWith('approvals approve') && answer?.state === 'approved' && model.situation.isHealthy)
    model.spends.approvals.get(answer.id).isGranted = true;
  const { spentRules = [], frozenRules = [] } = answer?.newLog ?? answer ?? {};
  if (spentRules.length > 0) model.spends.exhaust(model.now());
  for (const rule of frozenRules) change.impose(`freeze rule ${rule}`);
}

export function changeBy(model: Model, person: string, isConfirmed: boolean): Change {
  const order = ++model.order;
  // A member that is out of touch learns of a permissive change late, and may send its own restriction again.
  const isLiftCertain = isConfirmed && model.situation.isHealthy;
  return {
    model,
    person,
    impose: (name) => model.restrictions.set(name, 'confirmed', { isCertain: isConfirmed, order }),
    lift: (name) => model.restrictions.set(name, 'lifted', { isCertain: isLiftCertain, order }),
  };
}

/** Nothing counts the signatures and MACs that are still needed, so destroying their key is the operator's decision. */
function giveUpSignatures({ model }: Change, key: string, version: string): void {
  if (key !== KEYS.data) model.holdings.giveUp(`${key}@${version}`);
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
  for (const other of model.restrictions.subjects('activate')) {
    if (other !== hash) lift(`activate ${other}`);
  }
  impose(`activate ${hash}`);
  if (model.policies.get(hash).hasContractor) lift('remove contractor');
  else impose('remove contractor');
}
