/** Builds the alarms about an audit sink. */

import { lastmileLine } from '../../../../base/command-hint.ts';
import type { Step } from '../../../../base/remedy.ts';
import { type Alarm, alarm, type Suspect } from '../../../../common/alarms/alarm.ts';
import { SUSPECTS } from '../../../../common/alarms/causes.ts';
import type { SinkFeed, SinkStatus } from './sink-feed.ts';

const RELOAD: Step = { command: lastmileLine`config reload` };
const RUNBOOK = 'docs/runbooks/alerts.md#a-sink-is-behind';
/** A receiver's own words end in a quotation mark, so they never match. */
const DISK_FULL = /(^|: )(ENOSPC|EDQUOT)$/;
const RESTART = 'docs/runbooks/alerts.md#restart-the-broker';

export function sinkAlarms(feed: SinkFeed, logSize: number): Alarm[] {
  const { name, firstLeaf } = feed.config;
  const { missed } = feed.status();
  const about = [name];
  const found = lagAlarms(feed);
  if (feed.warning !== '') {
    const note =
      'fix the receiver; to send the entries again, rename the sink and set its `first_entry`, at first without `mandatory`';
    found.push(
      alarm('sink-entries-rejected', {
        about,
        summary: `sink ${name}: ${feed.warning}`,
        remedy: [
          { setting: `audit.sinks[${name}].name`, note },
          RELOAD,
          { page: RESTART, when: 'the receiver lacks no entry that you need' },
        ],
      }),
    );
  }
  if (missed > 0) {
    found.push(
      alarm('sink-entries-pruned', {
        about,
        summary: `sink ${name} is missing ${missed} entries that were pruned before delivery`,
        remedy: [
          { page: RESTART, when: 'you have loaded those entries from the archive, or do not need them' },
        ],
      }),
    );
  }
  if (firstLeaf > logSize) {
    found.push(
      alarm('sink-starts-beyond-log', {
        about,
        summary: `sink ${name} gets nothing: its \`first_entry\` is beyond the end of the log`,
        remedy: [
          { setting: `audit.sinks[${name}].first_entry`, note: `remove it, or set it to at most ${logSize}` },
          RELOAD,
        ],
      }),
    );
  }
  return found;
}

function lagAlarms(feed: SinkFeed): Alarm[] {
  const { name, isMandatory, maxLagMs } = feed.config;
  const status = feed.status();
  if (status.state === 'ok') return [];
  const isStarting = status.state === 'starting';
  if (isStarting && !isMandatory) return [];
  const { repair, suspect } = diagnose(feed, status.failure);
  const follows = suspect && [suspect];
  if (!isMandatory) {
    return [
      alarm('sink-behind', { about: [name], summary: describeSink(status), remedy: [repair], follows }),
    ];
  }
  const consequence = feed.isOverdue ? 'key use is stopped' : `key use stops at ${maxLagMs / 1000} s`;
  const summary = `${describeSink(status)}; ${consequence}`;
  const when = 'keys must be used before the sink works again';
  return [
    alarm('sink-stops-key-use', {
      about: [name],
      summary,
      follows,
      remedy: [
        repair,
        { setting: `audit.sinks[${name}].mandatory`, note: 'remove it', when },
        { ...RELOAD, when },
      ],
    }),
  ];
}

interface Diagnosis {
  readonly repair: Step;
  readonly suspect?: Suspect | undefined;
}

function diagnose({ config: { file }, isFailureLocal, diskOfFile }: SinkFeed, failure: string): Diagnosis {
  const isDiskFull = DISK_FULL.test(failure);
  const isQueue = isFailureLocal || file === undefined;
  if (isDiskFull && isQueue) {
    const note = "free some space on the disk of the state, which holds the sink's queue";
    return { repair: { page: 'docs/runbooks/disk-full.md', note }, suspect: SUSPECTS.fullDisk('state') };
  }
  if (isDiskFull) {
    const repair: Step = { page: RUNBOOK, note: `free some space on the disk of ${file}` };
    return { repair, suspect: diskOfFile && SUSPECTS.fullDisk(diskOfFile) };
  }
  if (isFailureLocal && failure !== '') {
    const note = "remove the cause on the broker's host: no entry reaches the receiver";
    return { repair: { page: RUNBOOK, note }, suspect: { ids: ['egress-down'] } };
  }
  if (file === undefined) return { repair: { page: RUNBOOK, note: 'repair the receiver' } };
  return { repair: { page: RUNBOOK, note: `let the egress process append to ${file}` } };
}

export function describeSink({ name, state, failure, waiting, lagSeconds }: SinkStatus): string {
  const backlog =
    waiting === 0
      ? ''
      : `; ${waiting === 1 ? '1 entry is' : `${waiting} entries are`} waiting, the oldest for ${lagSeconds} s`;
  return `sink ${name} is ${state}${failure && `: ${failure}`}${backlog}`;
}
