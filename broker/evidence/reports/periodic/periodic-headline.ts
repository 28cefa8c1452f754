/** States the worst news of the periodic report's period, and whether it is contained. */

import { METHODS } from '../../../base/methods.ts';
import { concat, type Text } from '../../../common/advice.ts';
import { KEY_FREEZE } from '../../../incident/impact/freezes.ts';
import { CUT_OFF } from '../../../state/cut-offs.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import {
  containmentOfFindings,
  containmentText,
  type SubjectContainment,
} from '../../impact/finding-containment.ts';
import { someOf } from '../../shared/lists.ts';
import { freezeDifferences } from '../access-history/differences.ts';
import { AccessTimeline } from '../access-history/timeline.ts';
import type { EmergencyUse } from '../emergency-uses.ts';
import { byTime, type Change, changesOf, type Finding, findingsOf, type Logs } from '../log-records.ts';
import { type Destruction, versionOf } from './key-life.ts';
import { neededApproval, type UnapprovedUse, useText } from './unapproved-uses.ts';

interface Headline {
  readonly tone: 'bad' | 'warning' | 'good';
  readonly text: Text;
}

/** What the report has found in its period. */
interface Events {
  readonly emergencyUses: readonly EmergencyUse[];
  readonly unapprovedUses: readonly UnapprovedUse[];
  readonly destructions: readonly Destruction[];
}

/** A freeze, an unfreeze, or the loss of a freeze in a restore. */
interface FreezeEvent {
  readonly kind: string;
  /** `KIND SUBJECT`. */
  readonly subject: string;
  readonly time: string;
}

const RESTORE = 'log.restore';
const LOST = 'lost';

/** The most names in one sentence, and the most verdicts. */
const MAX_NAMES = 3;

const DESTRUCTION_NEWS: Readonly<Record<Destruction['step'], string>> = {
  destroyed: 'Destroyed',
  destroying: 'Destruction begun',
  scheduled: 'Destruction scheduled',
  cancelled: 'Destruction cancelled',
};

const NEWS = {
  anyOf: [
    { kind: ['freeze', 'unfreeze'] },
    {
      operation: [
        'anomaly.update',
        RESTORE,
        'Admin.CompromiseKeyVersion',
        ...METHODS.flatMap(({ name }) => (name.startsWith('Acknowledge') ? `Admin.${name}` : [])),
      ],
    },
  ],
};

/**
 * Reads beyond the period: an earlier finding can still be open, and a later freeze can contain it.
 * `news` has the headline's sentences without the verdicts, worst first, and groups findings by their subject.
 */
export async function headlineOf(
  logs: Logs,
  period: ClosedPeriod,
  { emergencyUses, unapprovedUses, destructions }: Events,
  now: number,
): Promise<{ headline: Headline; containment: SubjectContainment[]; news: string[] }> {
  const changes = (await changesOf(logs, NEWS)).filter(({ outcome }) => outcome === 'done');
  const findings = (await findingsOf(logs, changes, { until: period.until })).filter(
    ({ acknowledged }) => !acknowledged || acknowledged.time >= period.since,
  );
  const freezes = await freezeEvents(logs, changes);
  const latest = new Map(freezes.map(({ subject, kind }) => [subject, kind]));
  const isFrozen = (subject: string) => latest.get(subject) === 'freeze';
  const own = changes.filter(({ time }) => time >= period.since && time < period.until);
  const misuse = findings.filter((one) => one.misuse);
  const { alert: alerts = [], notice: notices = [] } = Object.groupBy(
    findings.filter((one) => !one.acknowledged),
    (one) => one.severity,
  );
  const serious = [...misuse, ...alerts];
  const containment = await containmentOfFindings(logs, serious, now);
  const unresolved = containment.filter(({ verdict }) => verdict !== 'contained');
  const worstFirst = [...unresolved, ...containment.filter((one) => !unresolved.includes(one))];
  const described = (rows: readonly Finding[]) =>
    rows.map(({ signal, workload, id }) => `${signal} of ${workload || id}`);
  const compromised = own
    .filter((one) => one.operation === 'Admin.CompromiseKeyVersion')
    .map(({ key, version }) => (version ? `${key}@${version}` : `${key}`));
  const frozen = freezes
    .filter(({ time }) => time < period.until)
    // A stolen credential stays frozen, so that is news only once.
    .filter(
      ({ time, subject }) =>
        time >= period.since || (!subject.startsWith('credential ') && isFrozen(subject)),
    )
    .map(({ subject }) => subject)
    .filter((subject) => !subject.startsWith(`${CUT_OFF} `))
    // The entry for a credential's key is part of that credential's freeze.
    .filter((subject) => !KEY_FREEZE.test(subject));
  const harm = (describe: typeof described): string[] => [
    sentence('Marked compromised', compromised),
    sentence('Confirmed misuse', describe(misuse)),
    sentence(`Open alerts (${alerts.length})`, describe(alerts)),
  ];
  const verdicts = [
    ...worstFirst.slice(0, MAX_NAMES).map((one) => concat([`${one.name}: `, containmentText(one)])),
    sentence(
      'Not shown to be contained either',
      unresolved.slice(MAX_NAMES).map(({ name }) => name),
    ),
  ];
  const events = [
    sentence(
      'Used without approval',
      unapprovedUses.filter((use) => neededApproval(use) && use.cause !== 'emergency').map(useText),
    ),
    sentence(
      'Emergency access was used',
      emergencyUses.map(({ workload, key }) => `${key} by ${workload}`),
    ),
    sentence(
      'No longer frozen, because a restore lost the freeze',
      frozen.filter((one) => latest.get(one) === LOST),
    ),
    sentence('Still frozen', frozen.filter(isFrozen)),
    ...destructionNews(destructions),
    sentence(
      'Frozen, and unfrozen since',
      frozen.filter((one) => latest.get(one) === 'unfreeze'),
    ),
    notices.length > 0 ? `Open notices to review: ${notices.length}.` : '',
  ];
  const news = [...harm(bySubject), ...events].filter(Boolean);
  if (news.length === 0) {
    const text = 'The entries that were read show no open finding, misuse or freeze in this period.';
    return { headline: { tone: 'good', text }, containment, news };
  }
  // Misuse that is confirmed and contained needs nobody, and neither does the withdrawal that contained it.
  const isFinished = misuse.length > 0 && alerts.length + unresolved.length === 0;
  const isBad = serious.length + compromised.length > 0 && !isFinished;
  const text = concat([...harm(described), ...verdicts, ...events].filter(Boolean), ' ');
  return { headline: { tone: isBad ? 'bad' : 'warning', text }, containment, news };
}

/** Names each version once, by its last step in the period. */
function destructionNews(destructions: readonly Destruction[]): string[] {
  const last = new Map(destructions.map((one) => [versionOf(one), one]));
  return Object.entries(DESTRUCTION_NEWS).map(([step, label]) =>
    sentence(
      label,
      [...last].flatMap(([version, one]) => (one.step === step ? version + doubtOf(one) : [])),
    ),
  );
}

function doubtOf({ outcome }: Destruction): string {
  return outcome === 'unknown' ? ' (outcome not logged)' : '';
}

/** Oldest first. A restore loses and revives freezes without an entry for each, which only the timeline shows. */
async function freezeEvents(logs: Logs, changes: readonly Change[]): Promise<FreezeEvent[]> {
  const logged = changes
    .filter(({ kind }) => kind.endsWith('freeze'))
    .map(({ kind, time, detail }) => ({ kind, time, subject: `${detail.what} ${detail.whom}` }));
  if (!changes.some(({ operation }) => operation === RESTORE)) return logged;
  const restores = (await AccessTimeline.read(logs))
    .stepsIn()
    .filter(({ cause }) => cause.operation === RESTORE);
  const restored = restores.flatMap((step) =>
    freezeDifferences(step).map(({ change, name, who }) => ({
      kind: change === 'removed' ? LOST : 'freeze',
      time: step.cause.time,
      subject: `${name} ${who}`,
    })),
  );
  return [...logged, ...restored].sort(byTime);
}

function bySubject(findings: readonly Finding[]): string[] {
  return [...Map.groupBy(findings, ({ workload, id }) => workload || id)].map(
    ([subject, own]) => `${subject} (${someOf(own.map(({ signal }) => signal))})`,
  );
}

function sentence(label: string, items: readonly string[]): string {
  return items.length === 0 ? '' : `${label}: ${someOf(items, MAX_NAMES)}.`;
}
