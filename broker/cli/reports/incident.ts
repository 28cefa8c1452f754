/** Reconstructs an incident from the audit entries whose reason contains its reference. */

import { countAcrossLogs, type NamedLog } from '../../audit/query/multi-log.ts';
import { commandName, lastmile, shellWord } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { assessImpact } from '../../incident/impact/impact.ts';
import {
  type Citation,
  type ImpactQuery,
  type ImpactReport,
  SUSPECT_KINDS,
} from '../../incident/impact/report.ts';
import { nextSteps } from '../audit/impact/next-steps.ts';
import {
  byTime,
  type Change,
  changesOf,
  citationOf,
  describeChange,
  type Finding,
  findingsOf,
  gapsOf,
  listOf,
  ROTATION_START,
} from './log-records.ts';

const DAY_MS = 86_400_000;
/** Related findings and freezes are gathered from this long before the first entry with the reference. */
const LOOKBACK_MS = 7 * DAY_MS;
const EXAMPLES = 10;

const ROTATION_STEP = /^Admin\.((Prepare|Activate|Deactivate)KeyVersion|(Pause|Resume|RollBack)Rotation)$/;

interface IncidentQuery {
  readonly reference: string;
  readonly since?: string | undefined;
  readonly detectedAt?: string | undefined;
}

interface Rotation {
  readonly key: string;
  readonly started: Citation;
  state: 'under way' | 'activated' | 'rolled back' | 'cancelled';
  activated?: Citation;
}

interface Subject {
  readonly kind: string;
  readonly name: string;
  readonly frozen: Citation | undefined;
  readonly unfrozen: Citation | undefined;
}

/** `ms` is null if the step has not happened or cannot be measured, and `text` then says why. */
interface Elapsed {
  readonly ms: number | null;
  readonly to: Citation | null;
  readonly text: string;
}

export interface IncidentReport {
  readonly reference: string;
  readonly generatedAt: string;
  readonly gaps: readonly string[];
  readonly subjects: readonly Subject[];
  /** The moment from which both times are measured. */
  readonly start: Partial<Citation> & { readonly time: string; readonly text: string };
  readonly timeToFreeze: Elapsed;
  readonly timeToRotate: Elapsed;
  readonly findings: readonly Finding[];
  readonly actions: readonly Change[];
  /** Commands with the reference that failed, changed nothing, or have no recorded outcome. */
  readonly attempts: readonly Change[];
  readonly rotations: readonly Rotation[];
  readonly open: readonly string[];
  /** Explains the start of the impact window. */
  readonly impactBasis: string;
  readonly impact: readonly ImpactReport[];
  /** Requests whose unverified context names the reference. They affect nothing else in the report. */
  readonly claims: readonly (Omit<Citation, 'time'> & {
    readonly workload: string;
    readonly text: string;
    readonly count: number;
  })[];
}

/** Matches the reference as a whole word, in any case. A final `…` marks a truncated reason, and so a partial word. */
function wordMatcher(reference: string): (text: string) => boolean {
  const literal = reference.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&');
  const word = new RegExp(`(?<![\\p{L}\\p{N}_]|\\d[-.])${literal}(?![\\p{L}\\p{N}_]|[-.]\\d|…$)`, 'iu');
  return (text) => word.test(text);
}

const shifted = (time: string, ms: number): string => new Date(Date.parse(time) + ms).toISOString();
const isFreeze = ({ kind }: Change): boolean => kind === 'freeze' || kind === 'unfreeze';
const frozenName = ({ detail }: Change): string => `${detail['what']} ${detail['whom']}`;

/** @throws CliError if no entry has the reference */
export async function gatherIncident(
  logs: readonly NamedLog[],
  query: IncidentQuery,
  now: number,
): Promise<IncidentReport> {
  const { reference } = query;
  const mentions = wordMatcher(reference);
  const changes = await changesOf(logs);
  // The reason of an automatic freeze can quote text that a workload chose.
  const own = changes
    .filter((one) => mentions(one.reason) && !(isFreeze(one) && one.by === 'lastmile'))
    .sort(byTime);
  const [first] = own;
  if (first === undefined) throw unknownReference(reference, await gapsOf(logs, {}));
  const done = changes.filter(({ outcome }) => outcome === 'done');
  const taken = own.filter(({ outcome }) => outcome === 'done');
  const from = query.since ?? shifted(first.time, -LOOKBACK_MS);
  const isNear = ({ time }: Citation) => time >= from && time <= shifted(own.at(-1)!.time, DAY_MS);

  const all = await findingsOf(logs, done);
  const closed = all.filter(({ acknowledged }) => acknowledged && mentions(acknowledged.reason));
  const holders = await holdersOfFrozenCredentials(logs, taken);
  const names = new Set([
    ...taken.filter(isFreeze).map(frozenName),
    // A frozen credential is the more precise subject: the rest of its workload is innocent.
    ...closed.flatMap(({ id, workload }) =>
      holders.has(workload) ? [] : workload ? `workload ${workload}` : id,
    ),
    ...taken.flatMap(({ operation, key, detail }) =>
      operation === 'Admin.CompromiseKeyVersion' ? `key ${key}@${detail['version']}` : [],
    ),
  ]);
  // A finding that was closed for another reason before the incident began is not part of it.
  const findings = all.filter(
    (one) =>
      closed.includes(one) ||
      (isNear(one) &&
        (one.acknowledged?.time ?? first.time) >= first.time &&
        (holders.has(one.workload) ||
          [one.id, `workload ${one.workload}`, `key ${one.key}`].some((name) => names.has(name)))),
  );
  const histories = [...names].map((name) => {
    const history = done.filter((one) => isFreeze(one) && frozenName(one) === name);
    return { name, freezes: incidentFreezes(history, (one) => taken.includes(one), first.time, isNear) };
  });
  const subjects = histories.map(({ name, freezes }): Subject => {
    const [frozen, last] = [freezes.find(({ kind }) => kind === 'freeze'), freezes.at(-1)];
    return {
      kind: name.slice(0, name.indexOf(' ')),
      name: name.slice(name.indexOf(' ') + 1),
      frozen: frozen && citationOf(frozen),
      unfrozen: last?.kind === 'unfreeze' ? citationOf(last) : undefined,
    };
  });
  const { rotations, steps } = followRotations(done, new Set(taken));
  const actions = [...new Set([...taken, ...steps, ...histories.flatMap(({ freezes }) => freezes)])].sort(
    byTime,
  );
  const attempts = own.filter(({ outcome }) => outcome !== 'done');

  const [earliest] = findings.toSorted((one, other) => one.firstAt.localeCompare(other.firstAt));
  const opening = [first, ...actions].sort(byTime)[0]!;
  const sign = earliest !== undefined && earliest.firstAt <= opening.time ? earliest : undefined;
  const start = query.detectedAt
    ? { time: query.detectedAt, text: 'the time given with --detected-at' }
    : sign
      ? { ...citationOf(sign), time: sign.firstAt, text: `the first sign of misuse, in finding ${sign.id}` }
      : { ...citationOf(opening), text: "the incident's first audit entry" };
  const since = query.since ?? sign?.firstAt ?? from;
  const impact = await assessSubjects(logs, subjects, since, now);
  const unassessed = subjects.filter(({ kind }) => kind === 'trust-domain');
  const gaps = [
    ...(await gapsOf(logs, { since: [since, from].sort()[0] })),
    ...impact.flatMap((report) => report.gaps),
    ...unassessed.map(
      ({ name }) =>
        `the impact on trust domain ${name} is not assessed: run ${lastmile`audit impact --ca FILE`}`,
    ),
  ];
  const found = { subjects, findings, actions, attempts, rotations, impact };
  return {
    reference,
    generatedAt: new Date(now).toISOString(),
    gaps: [...new Set(gaps)],
    start,
    ...responseTimes(start, actions, rotations),
    ...found,
    open: openSteps(found).map((step) => step.replaceAll("'…'", () => shellWord(reference))),
    impactBasis: query.since
      ? 'at the time given with --since'
      : sign
        ? 'at the first sign of misuse; if the compromise began earlier, give --since'
        : '7 days before the first entry with the reference, because no finding dates the compromise; set it with --since',
    claims: await claimsOf(logs, reference, mentions),
  };
}

async function holdersOfFrozenCredentials(
  logs: readonly NamedLog[],
  changes: readonly Change[],
): Promise<Set<string>> {
  const credential = changes
    .filter(({ kind, detail }) => kind === 'freeze' && detail['what'] === 'credential')
    .map(({ detail }) => String(detail['whom']));
  if (credential.length === 0) return new Set();
  const { groups } = await countAcrossLogs(logs, { credential }, ['workload']);
  return new Set(groups.flatMap(({ values }) => values));
}

function unknownReference(reference: string, gaps: readonly string[]): CliError {
  const message = `no audit entry has \`${reference}\` in its reason`;
  if (gaps.length > 0)
    return new CliError(EXIT.incomplete, `${message}, but the search is incomplete: ${gaps.join('; ')}`);
  return new CliError(EXIT.failed, message, {
    advice: `check the spelling: the reference must be a whole word in the --reason of a command, as in ${lastmile`freeze workload ID --reason ${reference}`}`,
  });
}

/** Selects from one subject's freezes and unfreezes. A freeze for another reason counts unless it ended before `opened`. */
function incidentFreezes(
  history: readonly Change[],
  isOwn: (change: Change) => boolean,
  opened: string,
  isNear: (change: Change) => boolean,
): Change[] {
  const selected: Change[] = [];
  for (const [i, change] of history.entries()) {
    const lifted = history.slice(i).find(({ kind }) => kind === 'unfreeze');
    const isRelated =
      change.kind === 'unfreeze'
        ? selected.at(-1)?.kind === 'freeze'
        : (change.time <= opened || isNear(change)) && (lifted?.time ?? opened) >= opened;
    if (isOwn(change) || isRelated) selected.push(change);
  }
  return selected;
}

/** Follows each rotation that the incident began, including steps with another reason, until a new rotation begins. */
function followRotations(done: readonly Change[], own: ReadonlySet<Change>) {
  const rotations: Rotation[] = [];
  const steps: Change[] = [];
  const current = new Map<string, { readonly rotation: Rotation; readonly plan: unknown }>();
  for (const change of done) {
    const { operation, key = '', detail } = change;
    const isStart = ROTATION_START.test(operation);
    const followed = current.get(key)?.rotation;
    const isPreparation = /^Admin\.(Prepare|Activate)KeyVersion$/.test(operation);
    if (isStart || (isPreparation && followed?.state !== 'under way')) {
      const planned = listOf(detail['keys']).map((id) => String(id).split('@')[0]!);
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

function responseTimes(
  start: IncidentReport['start'],
  actions: readonly Change[],
  rotations: readonly Rotation[],
) {
  const none = (text: string): Elapsed => ({ ms: null, to: null, text });
  const until = (end: Citation, text: string): Elapsed =>
    end.time < start.time || (end.leaf === start.leaf && end.origin === start.origin)
      ? {
          ...none(`not measurable without an earlier --detected-at, because nothing precedes ${text}`),
          to: citationOf(end),
        }
      : { ms: Date.parse(end.time) - Date.parse(start.time), to: citationOf(end), text: `to ${text}` };
  const freeze = actions.find(({ kind }) => kind === 'freeze');
  const latest = [...new Map(rotations.map((one) => [one.key, one])).values()];
  const ends = latest
    .flatMap(({ state, activated }) => (state === 'activated' ? activated! : []))
    .sort(byTime);
  return {
    timeToFreeze: freeze ? until(freeze, 'the first freeze') : none('nothing was frozen'),
    timeToRotate:
      latest.length === 0
        ? none('no key was rotated')
        : ends.length < latest.length
          ? none(`not finished: ${ends.length} of ${latest.length} keys have a new active version`)
          : until(ends.at(-1)!, 'the activation of the last new key version'),
  };
}

/** Assesses callers first. A key that they used is a consequence, and so does not count as stolen itself. */
async function assessSubjects(
  logs: readonly NamedLog[],
  subjects: readonly Subject[],
  since: string,
  now: number,
) {
  const reports: ImpactReport[] = [];
  const assess = async (query: Omit<ImpactQuery, 'limit'>, ends: readonly (Citation | undefined)[]) => {
    if (query.suspects.length === 0) return;
    const until = ends.every((end) => end !== undefined) ? ends.toSorted(byTime).at(-1)?.time : undefined;
    const assessed = await assessImpact(logs, { ...query, since, until, limit: EXAMPLES }, now);
    reports.push(...assessed.map(({ report }) => report));
  };
  const known = subjects.flatMap((one) =>
    SUSPECT_KINDS.filter((kind) => kind === one.kind).map((kind) => ({ ...one, kind })),
  );
  const suspectsOf = (list: typeof known) => list.map(({ kind, name }) => ({ kind, name }));
  const callers = known.filter(({ kind }) => kind !== 'key' && kind !== 'token');
  // Uses after an unfreeze are legitimate again. A subject that is still frozen has none.
  const ends = callers.filter(({ frozen, unfrozen }) => unfrozen || !frozen).map(({ unfrozen }) => unfrozen);
  await assess({ suspects: suspectsOf(callers) }, ends);
  for (const { kind, name, unfrozen } of subjects) {
    const [, issuer, claim = '', value = ''] = /^([^:]+):([^=]+)=(.+)$/s.exec(name) ?? [];
    if (kind === 'claim' && issuer !== undefined)
      await assess({ suspects: [{ kind: 'issuer', name: issuer }], claims: new Map([[claim, [value]]]) }, [
        unfrozen,
      ]);
  }
  const used = new Set(
    reports.flatMap(({ keys }) => keys.flatMap(({ key, version }) => [key, `${key}@${version}`])),
  );
  const held = known.filter(
    ({ kind, name }) =>
      kind === 'token' ||
      (kind === 'key' && !used.has(name) && !known.some((one) => one.name.startsWith(`${name}@`))),
  );
  // Versions that were created after the freeze are replacements.
  await assess(
    { suspects: suspectsOf(held) },
    held.map(({ frozen }) => frozen),
  );
  return reports;
}

function openSteps(
  found: Pick<IncidentReport, 'subjects' | 'findings' | 'attempts' | 'rotations' | 'impact'>,
): string[] {
  const { subjects, findings, attempts, rotations, impact } = found;
  const rotating = rotations.filter(({ state }) => state === 'under way').map(({ key }) => key);
  // Omit the advice to freeze a subject that was deliberately unfrozen, and to export the entries.
  const remaining = impact.map((report) => ({
    ...report,
    uses: 0,
    suspects: report.suspects.filter(
      ({ name }) =>
        !subjects.some(
          (one) =>
            one.unfrozen && (one.name === name || (one.kind === 'claim' && one.name.startsWith(`${name}:`))),
        ),
    ),
  }));
  const steps = [
    ...nextSteps(remaining).filter((step) => !rotating.some((key) => step.startsWith(`Rotate ${key}:`))),
    ...rotating.map((key) => `Finish the rotation of ${key}: ${lastmile`keys rotation list`}`),
    ...attempts
      .filter(({ outcome }) => outcome === 'unknown')
      .map(
        (one) =>
          `Check whether entry #${one.leaf} took effect, because no outcome is recorded: ${describeChange(one)}`,
      ),
    ...findings
      .filter(({ acknowledged }) => acknowledged === undefined)
      .map(({ id, signal }) =>
        signal === 'reconciliation'
          ? `Acknowledge the findings of ${id}: ${lastmile`audit acknowledge ${id.slice('token '.length)} --reason '…'`}`
          : `Acknowledge finding ${id}: ${lastmile`findings acknowledge ${id} --reason '…' --misuse`}`,
      ),
    // A stolen credential stays frozen.
    ...subjects
      .filter(({ kind, frozen, unfrozen }) => frozen && !unfrozen && kind !== 'credential')
      .map(
        ({ kind, name }) =>
          `When it is safe again, lift the freeze of ${kind} ${name} with ${commandName('unfreeze')}.`,
      ),
  ];
  return [...new Set(steps)];
}

async function claimsOf(logs: readonly NamedLog[], reference: string, mentions: (text: string) => boolean) {
  const anyOf = [{ contextTicket: `*${reference}*` }, { contextReason: `*${reference}*` }];
  const { each } = await countAcrossLogs(logs, { anyOf }, ['workload', 'contextTicket', 'contextReason']);
  return each.flatMap(({ groups }, i) =>
    groups
      .filter(({ values }) => values.slice(1).some(mentions))
      .map(({ values: [workload = '', ...texts], count, lastLeaf: leaf }) => ({
        workload,
        text: texts.filter(Boolean).join(': '),
        count,
        leaf,
        ...(logs.length > 1 && { origin: logs[i]!.origin }),
      })),
  );
}
