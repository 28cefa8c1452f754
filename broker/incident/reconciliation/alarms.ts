/** Builds the alarms about reconciliation. */

import {
  BROKER_BYPASS,
  describeFinding,
  describeUnobserved,
  WORKER_FAULTS,
} from '../../audit/tlog/reconciled/record.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { Reconciler } from './reconciler.ts';
import type { Finding } from './records.ts';
import type { TokenAccount } from './token-account.ts';
import { limitAccessStep } from './unobserved-remedy.ts';

const SHOWN_FINDINGS = 5;
const RELOAD: Step = { command: lastmileLine`config reload` };
const COMPARE_AGAIN: Step = { command: lastmileLine`audit reconcile`, note: 'compare the counts again' };
const INCOMPLETE = 'docs/guides/reconcile.md#when-reconciliation-is-incomplete';
const EXPLAINED = "you have explained or dealt with all of the token's findings";

export function findingText({ kind, count, token, key, ckaId }: Finding): string {
  return describeFinding(kind, count, token, key?.id ?? ckaId);
}

/** Returns the reasons why a bypass could go undetected. */
export function problemsOf(reconciler: Reconciler): readonly string[] {
  return problemAlarms(reconciler).map(({ summary }) => summary);
}

export function reconciliationAlarms(reconciler: Reconciler): Alarm[] {
  return [
    ...findingAlarms(reconciler.accounts.flatMap(({ findings }) => findings)),
    ...problemAlarms(reconciler),
  ];
}

/** `tokens` are those whose usage count is not read. */
export function unobservedAlarms(
  tokens: readonly { readonly name: string; readonly remedy: Remedy }[],
): Alarm[] {
  return tokens.map(({ name, remedy }) =>
    alarm('token-without-usage-log', { about: [name], summary: describeUnobserved(name), remedy }),
  );
}

export function sharedCountAlarm(token: string): Alarm {
  const summary = `the counter of token ${token} is not compared: it cannot distinguish other brokers from direct HSM access`;
  const setting = `reconciliation.tokens[${token}]`;
  return alarm('usage-count-shared', {
    about: [token],
    summary,
    remedy: [
      {
        setting: `${setting}.log`,
        note: "name a log without the other brokers' lines, or remove this token's entry",
        when: 'it counts their uses',
      },
      {
        setting: `${setting}.without_other_brokers`,
        note: 'set it to true',
        when: 'it does not count their uses',
      },
      RELOAD,
      { ...limitAccessStep('the members share its counter'), when: 'the HSM has no log of key use' },
    ],
  });
}

function acknowledge(token: string, when: string): Step {
  return { command: lastmileLine`audit acknowledge ${token} --reason '…'`, when };
}

/** After the first few findings, only a new token or kind gets an alarm, so that no flood hides a bypass. */
function findingAlarms(findings: readonly Finding[]): Alarm[] {
  if (findings.length === 0) return [];
  const found: Alarm[] = [];
  const shown = new Set<string>();
  for (const finding of findings) {
    const group = `${finding.serial} ${finding.kind}`;
    if (found.length < SHOWN_FINDINGS || !shown.has(group)) found.push(findingAlarm(finding));
    shown.add(group);
  }
  const about = [...new Set(findings.map(({ token }) => token))];
  const summary = `open reconciliation findings: ${findings.length}`;
  const total = alarm('reconciliation-findings-open', {
    about,
    summary,
    remedy: [
      { command: lastmileLine`audit reconcile`, note: 'list them' },
      ...about.map((token) => acknowledge(token, EXPLAINED)),
    ],
  });
  return [...found, total];
}

function findingAlarm(finding: Finding): Alarm {
  const { kind, token } = finding;
  const facts = { about: [token], summary: findingText(finding) };
  const respond: Step = {
    page: 'docs/guides/reconcile.md#respond-to-a-finding',
    note: `take the action for \`${kind}\``,
  };
  const close = acknowledge(token, EXPLAINED);
  if (kind !== 'around-the-broker') {
    return alarm('reconciliation-mismatch', { ...facts, remedy: [respond, close] });
  }
  const contain: Step = {
    page: 'docs/runbooks/key-compromised.md',
    when: 'none of your own tools made the calls',
  };
  return alarm('broker-bypassed', { ...facts, remedy: [respond, contain, close] });
}

function problemAlarms({ accounts, silent, lostState, isOverdue }: Reconciler): Alarm[] {
  const found = accounts.flatMap(countAlarms);
  for (const name of silent) {
    found.push(
      alarm('reconciliation-worker-silent', {
        about: [name],
        summary: `${WORKER_FAULTS}: the worker of token ${name} did not report its counters`,
        remedy: [COMPARE_AGAIN, { page: 'docs/runbooks/hsm-down.md', when: 'the worker stays silent' }],
      }),
    );
  }
  if (lostState !== undefined) {
    found.push(
      alarm('reconciliation-not-resumed', {
        summary: `reconciliation could not resume from its last record: ${lostState}`,
        remedy: [
          {
            command: lastmileLine`audit query --operation reconcile-finding`,
            note: 'list the earlier findings',
          },
          { page: INCOMPLETE, note: 'check the audit log' },
          { page: 'docs/runbooks/alerts.md#restart-the-broker', when: 'you have reviewed those findings' },
        ],
      }),
    );
  }
  if (isOverdue) {
    found.push(
      alarm('reconciliation-overdue', {
        summary: 'reconciliation is overdue: a token’s log or the audit log is not responding',
        remedy: [{ page: INCOMPLETE, note: 'repair the disk' }, COMPARE_AGAIN],
      }),
    );
  }
  return found;
}

function countAlarms({ name, readProblem, gap, shortfall }: TokenAccount): Alarm[] {
  const prefix = `${BROKER_BYPASS}: token ${name}: `;
  const found: Alarm[] = [];
  if (readProblem !== undefined) {
    found.push(
      alarm('usage-count-unreadable', {
        about: [name],
        summary: prefix + readProblem,
        remedy: [
          { page: INCOMPLETE, note: 'make the count readable, or repair its collector' },
          COMPARE_AGAIN,
        ],
      }),
    );
  }
  if (gap !== undefined) {
    found.push(
      alarm('usage-count-gap', {
        about: [name],
        summary: prefix + gap,
        remedy: [
          { page: INCOMPLETE, note: 'find the cause of the gap' },
          acknowledge(name, 'you know the cause'),
        ],
      }),
    );
  }
  if (shortfall !== undefined) {
    found.push(
      alarm('usage-count-short', {
        about: [name],
        summary: prefix + shortfall,
        remedy: [
          { page: INCOMPLETE, note: 'repair the log collector, or raise `delay`' },
          COMPARE_AGAIN,
          acknowledge(name, 'the missing lines are permanently lost'),
        ],
      }),
    );
  }
  return found;
}
