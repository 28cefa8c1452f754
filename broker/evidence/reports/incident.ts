/** Reconstructs an incident from the audit entries whose reason contains its reference. */

import { describedGap, gapText } from '../../audit/history/gap-advice.ts';
import { History } from '../../audit/history/history.ts';
import { distinctGaps, unreadGaps, verdictOf } from '../../audit/history/verdict.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import {
  advice,
  commandStep,
  concat,
  distinctTexts,
  mention,
  suggest,
  type Text,
} from '../../common/advice.ts';
import { findingIdIn } from '../../incident/findings/finding-id.ts';
import { type Assessment, mergeFacts } from '../../incident/impact/assessment.ts';
import { KEY_FREEZE } from '../../incident/impact/freezes.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import { sumOf, USED } from '../../incident/impact/log-snapshot.ts';
import { holdsCredentials } from '../../incident/impact/recovery.ts';
import {
  type Citation,
  type ImpactQuery,
  type ImpactReport,
  SUSPECT_KINDS,
  type Suspect,
} from '../../incident/impact/report.ts';
import { checkSources } from '../../incident/impact/sources.ts';
import { CUT_OFF, parseCutOff } from '../../state/cut-offs.ts';
import { containmentOf } from '../impact/containment.ts';
import { nextSteps } from '../impact/next-steps.ts';
import { type AssessedQuery, type Compromise, withTheft } from '../impact/theft.ts';
import { OTHER_STEPS, stepsApart } from '../impact/theft-text.ts';
import { LOOKBACK_MS, shifted } from '../impact/theft-window.ts';
import { gapAdvice } from '../query/gap-remedies.ts';
import { requestsNaming, unknownReference, wordMatcher } from './incident-reference.ts';
import * as records from './log-records.ts';
import { byTime, type Change, citationOf, type Finding, type Logs } from './log-records.ts';
import { claimSelector, mistakenFreezes } from './mistaken-freezes.ts';

const DAY_MS = 86_400_000;
const EXAMPLES = 10;
/** These count a whole hour, whose first requests may be legitimate. The sign of misuse is the finding itself. */
const HOURLY = ['unusual-rate', 'decryption-spike'];
const OLDER_COMMANDS =
  'The log covers the period of this report, but not all time before it. Older commands with this reference would be missing.';
const ROTATION_STEP =
  /^Admin\.((Prepare|Activate|Deactivate)KeyVersion|(Pause|Resume|RollBack|Confirm)Rotation)$|^KeyUse\.ConfirmKeyVersion$/;

type IncidentQuery = { reference: string } & Partial<Record<'since' | 'detectedAt', string | undefined>>;
type Subject = ReturnType<typeof subjectOf>;
export type IncidentReport = Awaited<ReturnType<typeof gatherIncident>>;

interface Rotation {
  readonly key: string;
  readonly started: Citation;
  state: 'under way' | 'activated' | 'rolled back' | 'cancelled';
  activated?: Citation;
}

const isFreeze = ({ kind }: Change): boolean => kind.endsWith('freeze');
const frozenName = ({ detail }: Change): string => `${detail.what} ${detail.whom}`;

/** @throws CliError if no entry has the reference */
export async function gatherIncident(logs: Logs, query: IncidentQuery, now: number) {
  const { reference } = query;
  const mentions = wordMatcher(reference);
  // The entry for a credential's key is part of that credential's freeze.
  const changes = (await records.changesOf(logs)).filter((one) => !KEY_FREEZE.test(frozenName(one)));
  // The reason of an automatic freeze can quote text that a workload chose.
  const quoted = changes.filter((one) => mentions(one.reason));
  const own = quoted.filter((one) => !(isFreeze(one) && one.by === 'lastmile')).sort(byTime);
  // The context of a request is its caller's own claim, so it starts only a report that has no command.
  const { claims, emergencyUses } = await requestsNaming(logs, reference);
  const first: Citation | undefined = own[0] ?? emergencyUses[0];
  if (first === undefined) throw await unknownReference(logs, reference, claims);
  const done = changes.filter(({ outcome }) => outcome === 'done');
  const taken = own.filter(({ outcome }) => outcome === 'done');
  const from = query.since ?? shifted(first.time, -LOOKBACK_MS);
  const isNear = ({ time }: Citation) => time >= from && time <= shifted((own.at(-1) ?? first).time, DAY_MS);

  const all = await records.findingsOf(logs, done);
  const closed = all.filter(({ acknowledged }) => acknowledged && mentions(acknowledged.reason));
  const named = await namedFreezes(logs, taken);
  const credential = named.flatMap(({ kind, detail }) =>
    kind === 'freeze' && detail.what === 'credential' ? detail.whom! : [],
  );
  const holding = credential.length > 0 ? await records.countsOf(logs, { credential }, 'workload') : [];
  // A frozen credential is the more precise subject: the rest of its workload is innocent.
  const holders = new Set(holding.map(({ workload }) => workload));
  const compromises = taken.filter(({ operation }) => operation === 'Admin.CompromiseKeyVersion');
  const names = new Set([
    ...named.map(frozenName),
    ...closed.flatMap(({ id, workload }) =>
      holders.has(workload) ? [] : workload ? `workload ${workload}` : id,
    ),
    ...compromises.map(({ key, version }) => `key ${key}@${version}`),
  ]);
  const isAboutSubject = ({ id, workload, key }: Finding) =>
    holders.has(workload) || [id, `workload ${workload}`, `key ${key}`].some((name) => names.has(name));
  // A finding that was closed for another reason before the incident began is not part of it.
  const wasOpen = ({ acknowledged }: Finding) => (acknowledged ?? first).time >= first.time;
  const findings = all.filter(
    (one) => closed.includes(one) || (isNear(one) && wasOpen(one) && isAboutSubject(one)),
  );
  const freezes: Change[] = [];
  const candidates = [...names].map((name) => {
    const history = done.filter((one) => isFreeze(one) && frozenName(one) === name);
    const selected: Change[] = [];
    for (const [i, change] of history.entries()) {
      // A freeze for another reason counts unless it ended before the incident began.
      const lifted = history.slice(i).find(({ kind }) => kind === 'unfreeze') ?? first;
      const overlaps = (change.time <= first.time || isNear(change)) && lifted.time >= first.time;
      const isRelated = change.kind === 'unfreeze' ? selected.at(-1)?.kind === 'freeze' : overlaps;
      if (taken.includes(change) || isRelated) selected.push(change);
    }
    freezes.push(...selected);
    return subjectOf(name, selected);
  });
  const { rotations, steps } = followRotations(done, new Set(taken));
  const actions = [...new Set([...taken, ...steps, ...freezes])].sort(byTime);
  const attempts = own.filter(({ outcome }) => outcome !== 'done');

  const opening = [first, ...actions].sort(byTime)[0]!;
  const before = findings.filter(({ firstAt }) => firstAt <= opening.time);
  const signAt = ({ signal, time, firstAt }: Finding) =>
    HOURLY.includes(signal) ? [time, opening.time].sort()[0]! : firstAt;
  const [sign] = before.map((one) => ({ ...one, time: signAt(one) })).sort(byTime);
  const start: Partial<Citation> & { time: string; text: string } = query.detectedAt
    ? { time: query.detectedAt, text: 'the time given with --detected-at' }
    : sign
      ? { ...citationOf(sign), text: `the first sign of misuse, in finding ${sign.id}` }
      : { ...citationOf(opening), text: "the incident's first audit entry" };
  const firstSignAt = [start.time, opening.time, ...before.map(({ firstAt }) => firstAt)].sort()[0]!;
  // A sign shows when misuse was noticed, not when it began.
  const since = query.since ?? shifted(firstSignAt, -LOOKBACK_MS);
  const lifted = candidates.filter((one) => isOnlyLifted(one, closed));
  const mistaken = await mistakenFreezes(logs, lifted, since, now);
  const subjects = candidates.filter((one) => !mistaken.includes(one));
  const ignored = mistaken.map(({ kind, name }) => `${kind} ${name}`);
  const responses = actions.filter((one) => !ignored.includes(frozenName(one)));
  const { impact, queries, usesBefore } = await assessSubjects(logs, subjects, { since, firstSignAt, now });
  // An unfreeze without its freeze shows that the incident began before the entries that are left.
  const isOlder = subjects.some(({ frozen, unfrozen }) => unfrozen && !frozen);
  const missing = await new History(logs).gaps({
    about: 'report',
    since: isOlder ? '' : [since, from, start.time].sort()[0],
  });
  const gaps = missing.map(gapText);
  const older = gaps.length === 0 ? await new History(logs).gaps({ about: 'other-period' }) : [];
  for (const { name } of subjects.filter(({ kind }) => kind === 'trust-domain')) {
    gaps.push(
      advice`the impact on trust domain ${name} is not assessed: run ${suggest(lastmileLine`audit impact --ca FILE`)}`,
    );
  }
  if (queries.length === 0 && gaps.length === 0) gaps.push(...(await checkSources(logs, { since })).gaps);
  const doubts = subjects
    .filter((one) => !isKnown(one) && one.kind !== 'claim')
    .map(({ kind, name }) => `${`${kind} ${name}`.trim()} is not assessed`);
  if (verdictOf(older, 'listing').status === 'incomplete') {
    doubts.push('older commands with this reference would be missing');
  }
  const facts = queries.flatMap(({ assessed }) => assessed);
  const merged = await theftAmong(logs, queries, mergeFacts(facts, EXAMPLES, { gaps, doubts }), now);
  const open = [
    ...impactSteps(merged, rotations, reference),
    ...closingSteps(logs, attempts, findings, subjects, reference),
  ];
  const notes: Text[] = [...(older.length > 0 ? [OLDER_COMMANDS] : []), ...ignored.map(ignoredNote)];
  const found = { subjects, findings, actions, attempts, rotations, impact };
  return {
    reference,
    generatedAt: new Date(now).toISOString(),
    gaps: distinctGaps([...missing.map(describedGap), ...unreadGaps(merged.gaps)]),
    gapAdvice: gapAdvice(missing),
    notes,
    start,
    ...responseTimes(start, responses, rotations),
    ...found,
    merged,
    assessments: queries.map(({ assessed }) => figuresOf(mergeFacts(assessed, EXAMPLES))),
    firstSignAt,
    usesBefore,
    ...containmentOf(merged),
    open: distinctTexts(open),
    impactBasis: query.since
      ? 'at the time given with --since'
      : '7 days before the first sign of the incident; if the compromise began earlier, give --since',
    claims,
    emergencyUses,
    liftedFreezes: liftedFreezesOf(subjects.length > 0 ? subjects : mistaken, freezes, merged),
  };
}

/** A second query is about a claim, a key or a token, and no credential bounds the harm of those. */
async function theftAmong(
  logs: Logs,
  [only, second]: readonly AssessedQuery[],
  merged: Assessment,
  now: number,
): Promise<Compromise> {
  if (only === undefined || second !== undefined) return merged;
  return await withTheft({ logs, ...only, merged, now });
}

/** Omits a workload that got new credentials, because its unfreeze ends a recovery and clears no suspicion. */
function liftedFreezesOf(subjects: readonly Subject[], freezes: readonly Change[], { suspects }: Assessment) {
  const recovered = suspects.filter(({ recovery }) => recovery?.isCutOff).map(({ name }) => name);
  return subjects.flatMap(({ kind, name }) => {
    const last = freezes.findLast((one) => frozenName(one) === `${kind} ${name}`);
    if (last?.kind !== 'unfreeze' || recovered.includes(name)) return [];
    return { ...citationOf(last), kind, name, by: last.by, reason: last.reason };
  });
}

/** True if the subject's freeze was lifted, and no finding that the incident closed names it. */
function isOnlyLifted({ name, frozen, unfrozen }: Subject, closed: readonly Finding[]): boolean {
  if (frozen === undefined || unfrozen === undefined) return false;
  return !closed.some(({ workload }) => workload === name);
}

function ignoredNote(subject: string): string {
  return `The verdict ignores ${subject}: its freeze was lifted, and no request of it was found in the period.`;
}

/** Omits the cut-offs of `unfreeze --new-credentials` and the keys that it froze. They are part of the workload. */
async function namedFreezes(logs: Logs, taken: readonly Change[]): Promise<Change[]> {
  const freezes = taken.filter(isFreeze);
  const workload = freezes.flatMap(({ detail: { what = '', whom = '' } }) => {
    return parseCutOff({ kind: what, subject: whom })?.workload ?? [];
  });
  if (workload.length === 0) return freezes;
  const seen = await records.countsOf(logs, { workload }, 'credential', 'credentialKey');
  const keys = new Set(
    seen.map(({ credential, credentialKey }) => `credential ${credentialKey || credential}`),
  );
  return freezes.filter((one) => one.detail.what !== CUT_OFF && !keys.has(frozenName(one)));
}

/** Omits what only all queries together can decide. */
function figuresOf({ keys: _keys, encryptionContexts: _contexts, search: _search, ...figures }: Assessment) {
  return figures;
}

function isKnown(one: Subject): one is Subject & Suspect {
  return SUSPECT_KINDS.some((kind) => kind === one.kind);
}

function subjectOf(id: string, freezes: readonly Change[]) {
  const [kind = '', name = ''] = id.split(/ (.*)/s);
  const [frozen, last] = [freezes.find((one) => one.kind === 'freeze'), freezes.at(-1)];
  const unfrozen = last?.kind === 'unfreeze' ? citationOf(last) : undefined;
  const again = freezes.findLast((one, i) => one.kind === 'freeze' && freezes[i - 1]?.kind === 'unfreeze');
  return {
    kind,
    name,
    frozen: frozen && citationOf(frozen),
    frozenAgain: again && citationOf(again),
    unfrozen,
    changedAt: last?.time,
  };
}

/** Follows each rotation that the incident began, including steps with another reason, until a new rotation begins. */
function followRotations(done: readonly Change[], own: ReadonlySet<Change>) {
  const rotations: Rotation[] = [];
  const steps: Change[] = [];
  const current = new Map<string, { readonly rotation: Rotation; readonly plan: unknown }>();
  for (const change of done) {
    const { operation, key = '', detail } = change;
    const isStart = records.ROTATION_START.test(operation);
    const followed = current.get(key)?.rotation;
    const isPreparation = /^Admin\.(Prepare|Activate)KeyVersion$/.test(operation);
    if (isStart || (isPreparation && followed?.state !== 'under way')) {
      const planned = records.listOf(detail['keys']).map((id) => String(id).split('@')[0]!);
      for (const name of planned.length > 0 ? planned : [key]) {
        const before = current.get(name)?.rotation;
        current.delete(name);
        // A new request for an unfinished rotation continues it.
        const rotation = before?.state === 'under way' ? before : undefined;
        if (rotation === undefined && !own.has(change)) continue;
        if (rotation === undefined)
          rotations.push({ key: name, started: citationOf(change), state: 'under way' });
        current.set(name, { rotation: rotation ?? rotations.at(-1)!, plan: detail['plan'] });
      }
    }
    if (/^Admin\.(Pause|Resume|Cancel)RotationPlan$/.test(operation))
      for (const { rotation, plan } of current.values()) {
        if (plan !== detail['plan'] || rotation.state !== 'under way') continue;
        steps.push(change);
        if (operation === 'Admin.CancelRotationPlan') rotation.state = 'cancelled';
      }
    const rotation = current.get(key)?.rotation;
    if (rotation === undefined || !ROTATION_STEP.test(operation)) continue;
    steps.push(change);
    if (operation === 'Admin.RollBackRotation') rotation.state = 'rolled back';
    if (operation === 'Admin.ActivateKeyVersion')
      Object.assign(rotation, { state: 'activated', activated: citationOf(change) });
  }
  return { rotations, steps };
}

/** `ms` is null if the step has not happened or cannot be measured, and `text` then says why. */
function responseTimes(
  start: Partial<Citation> & { time: string },
  actions: Change[],
  rotations: Rotation[],
) {
  const none = (text: string) => ({ ms: null, to: null, text });
  const until = (end: Citation, text: string) => {
    const [ms, to] = [Date.parse(end.time) - Date.parse(start.time), citationOf(end)];
    if (ms >= 0 && (end.leaf !== start.leaf || end.origin !== start.origin))
      return { ms, to, text: `to ${text}` };
    return {
      ms: null,
      to,
      text: `not measurable without an earlier --detected-at: nothing precedes ${text}`,
    };
  };
  const freeze = actions.find(({ kind }) => kind === 'freeze');
  const timeToFreeze = freeze ? until(freeze, 'the first freeze') : none('no freeze was found');
  const latest = [...new Map(rotations.map((one) => [one.key, one])).values()];
  if (latest.length === 0) return { timeToFreeze, timeToRotate: none('no rotation was found') };
  const ends = latest.flatMap(({ state, activated }) => (state === 'activated' ? activated! : []));
  const timeToRotate =
    ends.length < latest.length
      ? none(`not finished: ${ends.length} of ${latest.length} keys have a new active version`)
      : until(ends.sort(byTime).at(-1)!, 'the activation of the last new key version');
  return { timeToFreeze, timeToRotate };
}

/** Assesses callers first. A key that they used is a consequence, and so does not count as stolen itself. */
async function assessSubjects(
  logs: Logs,
  subjects: readonly Subject[],
  { since, firstSignAt, now }: { since: string; firstSignAt: string; now: number },
) {
  let usesBefore = 0;
  const reports: ImpactReport[] = [];
  const queries: AssessedQuery[] = [];
  const assess = async (query: Omit<ImpactQuery, 'limit'>, ends: readonly (Citation | undefined)[]) => {
    if (query.suspects.length === 0) return;
    const until = ends.every((end) => end !== undefined) ? ends.toSorted(byTime).at(-1)?.time : undefined;
    const whole = { ...query, since, until, limit: EXAMPLES };
    const assessed = await assessImpact(logs, whole, now);
    queries.push({ query: whole, assessed });
    for (const [i, { report, affected }] of assessed.entries()) {
      reports.push(report);
      usesBefore += sumOf(
        await records.countsOf([logs[i]!], { allOf: [USED, affected], until: firstSignAt }, 'kind'),
      );
    }
  };
  const known = subjects.filter(isKnown);
  const suspectsOf = (list: Suspect[]) => ({ suspects: list.map(({ kind, name }) => ({ kind, name })) });
  const callers = known.filter(({ kind }) => kind !== 'key' && kind !== 'token');
  // Uses after the last unfreeze are legitimate again, unless another subject was not yet frozen by then.
  const isFrozenInTime = ({ changedAt }: Subject) =>
    changedAt !== undefined && callers.some(({ unfrozen }) => unfrozen && unfrozen.time > changedAt);
  // The assessment itself tells a workload's owner from an attacker who outlasted the unfreeze.
  const ends = callers
    .filter((one) => one.unfrozen || !isFrozenInTime(one))
    .map((one) => (holdsCredentials(one) ? undefined : one.unfrozen));
  await assess({ ...suspectsOf(callers), unfrozenAt: unfreezesOf(callers) }, ends);
  for (const claimed of subjects.filter(({ kind }) => kind === 'claim')) {
    const selector = claimSelector(claimed.name);
    if (selector === undefined) continue;
    const unfrozenAt = unfreezesOf(selector.suspects.map(({ name }) => ({ ...claimed, name })));
    await assess({ ...selector, unfrozenAt }, [claimed.unfrozen]);
  }
  const used = reports.flatMap(({ keys }) => keys.flatMap(({ key, version }) => [key, `${key}@${version}`]));
  const isCovered = (key: string) =>
    used.includes(key) || known.some(({ name }) => name.startsWith(`${key}@`));
  const held = known.filter(({ kind, name }) => kind === 'token' || (kind === 'key' && !isCovered(name)));
  // Versions that were created after the freeze are replacements.
  const frozen = held.map((one) => one.frozenAgain ?? one.frozen);
  await assess({ ...suspectsOf(held), unfrozenAt: unfreezesOf(held) }, frozen);
  return { impact: reports, queries, usesBefore };
}

function unfreezesOf(subjects: readonly Subject[]): Map<string, string> {
  return new Map(
    subjects.flatMap(({ name, unfrozen }) => (unfrozen ? [[name, unfrozen.time] as const] : [])),
  );
}

function impactSteps(merged: Compromise, rotations: Rotation[], reason: string): Text[] {
  const rotating = rotations.filter(({ state }) => state === 'under way').map(({ key }) => key);
  // Without uses, the steps omit the advice to export entries.
  const { first, other } = stepsApart(merged, (part) => nextSteps({ ...part, uses: 0 }, rotating, reason));
  return [
    ...first,
    ...other.map((step) => concat([`${OTHER_STEPS}: `, step])),
    ...rotating.map((key) => commandStep(`Finish the rotation of ${key}`, lastmileLine`keys rotation list`)),
  ];
}

function acknowledgeStep(logs: Logs, { id, signal, origin }: Finding, reason: string): Text {
  if (signal === 'reconciliation') {
    return commandStep(
      `Acknowledge the findings of ${id}`,
      lastmileLine`audit acknowledge ${id.slice('token '.length)} --reason ${reason}`,
    );
  }
  const log = logs.find((one) => one.origin === origin);
  return commandStep(
    `Acknowledge finding ${id}`,
    lastmileLine`findings acknowledge ${findingIdIn(log, id)} --reason ${reason} --misuse`,
  );
}

function* closingSteps(
  logs: Logs,
  attempts: Change[],
  findings: Finding[],
  subjects: Subject[],
  reason: string,
): Generator<Text> {
  for (const one of attempts.filter(({ outcome }) => outcome === 'unknown'))
    yield `Check whether entry #${one.leaf} took effect, because no outcome is recorded: ${records.describeChange(one)}`;
  for (const one of findings.filter(({ acknowledged }) => !acknowledged)) {
    yield acknowledgeStep(logs, one, reason);
  }
  // A stolen credential stays frozen, and the assessment has the command for a workload.
  for (const { kind, name, frozen, unfrozen } of subjects) {
    if (frozen && !unfrozen && kind !== 'credential' && kind !== 'workload') {
      yield advice`When it is safe again, lift the freeze of ${kind} ${name} with ${mention('unfreeze')}.`;
    }
  }
}
