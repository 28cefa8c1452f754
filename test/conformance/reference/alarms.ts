/** Generates the alarms reference from the table of alarm kinds. */

import { SEVERITIES } from '../../../broker/common/alarms/kinds/kind.ts';
import { ALARM_KINDS } from '../../../broker/common/alarms/kinds/table.ts';
import { code, table } from './markdown.ts';

const INTRODUCTIONS = {
  critical:
    '## Critical\n\nKey use fails or soon will, a restriction may not hold, or a key, a credential, a member or the log may be compromised.',
  warning: '## Warning\n\nThese alarms need a person, but can wait until the next working day.',
  info: "## Info\n\nThese alarms end by themselves, or state an operator's choice. They fire no alert, and pass `status --check`.",
};

function section(severity: keyof typeof INTRODUCTIONS): string {
  const rows = Object.entries(ALARM_KINDS)
    .filter(([, kind]) => kind.severity === severity)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([id, { about = '', cause, ends, isAcceptable }]) => [
      // The alerts of deploy/prometheus/rules.yaml link to this anchor.
      `<a id="${id}"></a>${code(id)}`,
      about,
      cause,
      isAcceptable ? `${ends} This is an [acceptable risk](../guides/accept-a-risk.md).` : ends,
    ]);
  return `${INTRODUCTIONS[severity]}\n\n${table(['ID', 'About', 'Cause', 'What ends it'], rows)}`;
}

const FIELDS = [
  ['id', 'An ID from this page. IDs never change, and later releases add more'],
  ['severity', SEVERITIES.map(code).join(', ')],
  ['about', 'The names of what the alarm is about, as commands take them. Empty for the broker itself'],
  ['summary', 'One sentence for people. Its wording may change'],
  ['needsPerson', 'False if the severity is `info`, or the risk is accepted'],
  ['cause', 'Only in an effect: the `id` and `about` of the alarm that explains it'],
  ['accepted', 'The reason for which the risk is accepted, or empty'],
  [
    'remedy',
    'The steps, in order. Each sets one of `command`, `setting`, `page` and `untilMs`, and may have a `note`',
  ],
  ['remedy[].setting', 'A key of `lastmile.yaml` or, after `policy:`, of the policy'],
  ['remedy[].page', 'A section of the manual, relative to the installation directory'],
  ['remedy[].untilMs', 'The latest time at which the alarm ends by itself: Unix milliseconds, as a string'],
  ['remedy[].when', 'If not empty, follow the step only if a person finds this to be true'],
].map(([name, meaning]) => [code(name), meaning]);

const COMPROMISES = Object.entries(ALARM_KINDS)
  .flatMap(([id, { isCompromise }]) => (isCompromise ? id : []))
  .sort();

export function alarmsPage(): string {
  return `# Alarms

\`lastmile status\` prints each alarm with its ID, its severity and the steps that end it.
[Monitoring](../guides/monitoring.md#alarms) covers exit codes, the metric and the alerts.

## Causes and effects

One fault can raise several alarms. An alarm that another explains is its *effect*: \`status\` and the console show the cause with its remedy, and the effects below it.
A cause ranks, and pages, at the worst severity among its own and its effects'. \`lastmile_alarm_causes\` counts only causes, and \`lastmile_alarms\` counts all alarms.

- A cause covers an alarm only if it explains all of it. A key whose one token is down and whose other is frozen keeps its own alarm.
- An accepted risk covers nothing.
- These alarms may show a compromise, and are never effects: ${COMPROMISES.map(code).join(', ')}.

${SEVERITIES.map(section).join('\n')}
## JSON

\`lastmile status --json\` lists the alarms under \`alarms\`, worst first. \`warnings\` has each alarm's summary and remedy as one text.

${table(['Field', 'Meaning'], FIELDS)}`;
}
