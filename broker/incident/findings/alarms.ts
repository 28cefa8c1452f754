/** Builds the alarms about findings and their detector. They name no workload or key, because role scopes hide those. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { COPIED_CREDENTIAL } from '../anomaly/signals.ts';
import type { AnomalyDetectionConfig } from './config.ts';
import { formatFindingId } from './finding-id.ts';
import type { AnomalyMonitor } from './monitor.ts';
import type { FindingRecord } from './records.ts';

const NAMED_FINDINGS = 5;
const MEANINGS = {
  'credential-copied': 'about a copied certificate, which may be stolen',
  'canary-requested': 'about a request for a canary key',
  'anomaly-alert': 'about use that is far from normal, or from a wrong network',
  'anomaly-notice': 'about new behaviour',
} as const;
type FindingAlarmId = keyof typeof MEANINGS;

const CLUSTER_PAGE = 'docs/guides/detect-anomalies.md#in-a-cluster';

export function anomalyAlarms(monitor: AnomalyMonitor, settings: AnomalyDetectionConfig): Alarm[] {
  const {
    state,
    problems: [problem = ''],
  } = monitor.status();
  const found = [...findingAlarms(monitor), ...memberAlarms(monitor)];
  if (state !== 'off') found.push(...baselineAlarms(monitor, settings));
  if (state === 'stalled') {
    found.push(
      alarm('anomaly-detection-stalled', {
        summary: problem,
        remedy: [
          { page: 'docs/runbooks/alerts.md#anomaly-detection-has-stalled', note: 'repair the audit disk' },
          { command: lastmileLine`audit reindex`, when: 'the audit index is damaged' },
        ],
      }),
    );
  }
  return found;
}

function alarmIdOf({ signal, severity }: FindingRecord): FindingAlarmId {
  if (signal === COPIED_CREDENTIAL) return 'credential-copied';
  if (signal === 'canary') return 'canary-requested';
  return severity === 'alert' ? 'anomaly-alert' : 'anomaly-notice';
}

function findingAlarms(monitor: AnomalyMonitor): Alarm[] {
  const open = monitor.openFindings();
  return [...Map.groupBy(open, alarmIdOf)].map(([id, findings]) => {
    const about = findings.map((finding) => finding.id);
    const named = about.slice(0, NAMED_FINDINGS).map((one) => formatFindingId(one, monitor.sharing?.origin));
    const summary = `open anomaly findings on this broker: ${about.length} ${MEANINGS[id]}`;
    return alarm(id, {
      about,
      summary,
      remedy: [reviewStep(named), ...responseSteps(id, named)],
    });
  });
}

function reviewStep([first = '', ...others]: readonly string[]): Step {
  if (others.length === 0) return { command: lastmileLine`findings show ${first}`, note: 'review it' };
  return { command: lastmileLine`findings list`, note: 'review all of them' };
}

/** Acknowledging ends the alarm without stopping a thief, so each such step has a condition. */
function responseSteps(id: FindingAlarmId, findings: readonly string[]): Step[] {
  const asMisuse: Step = {
    command: lastmileLine`findings acknowledge ${findings} --misuse --reason '…'`,
    when: 'the misuse has been stopped',
  };
  if (id === 'credential-copied') {
    // The freeze command names the line's first key, which `status --certificates` maps to the hidden workload.
    const note = 'freeze and replace the credential, with the commands in the finding';
    return [{ page: 'docs/concepts/renewal.md#how-a-copy-is-detected', note }, asMisuse];
  }
  return [
    { page: 'docs/runbooks/workload-compromised.md', when: 'no planned change explains the use' },
    asMisuse,
    {
      command: lastmileLine`findings acknowledge ${findings} --reason '…'`,
      when: 'the owner confirms that the use is legitimate',
    },
  ];
}

function memberAlarms({ sharing }: AnomalyMonitor): Alarm[] {
  const members = sharing?.summaries().filter(({ open }) => open > 0) ?? [];
  return members.map(({ origin, open, alerts }) => {
    const summary = `cluster: open anomaly findings on ${origin}: ${open} (alerts: ${alerts})`;
    return alarm('anomalies-on-member', {
      about: [origin],
      member: origin,
      summary,
      remedy: [
        { command: lastmileLine`findings list`, note: 'review them' },
        { page: CLUSTER_PAGE, note: `acknowledge them at ${origin}` },
      ],
    });
  });
}

function baselineAlarms(monitor: AnomalyMonitor, { signals }: AnomalyDetectionConfig): Alarm[] {
  const { sharing } = monitor;
  const { canary: _, ...actions } = signals;
  if (sharing === undefined || !Object.values(actions).includes('freeze')) return [];
  return sharing.unread().map(({ origin, isLive }) => {
    const summary = `only canaries freeze workloads until ${origin} has shared its anomaly baselines`;
    const facts = { about: [origin], summary };
    const untilMs = isLive ? monitor.baselinesDueAt(origin) : undefined;
    if (untilMs !== undefined) return alarm('anomaly-baselines-loading', { ...facts, remedy: [{ untilMs }] });
    return alarm('anomaly-baselines-unshared', {
      ...facts,
      remedy: [{ page: CLUSTER_PAGE, note: `start or upgrade ${origin}` }],
    });
  });
}
