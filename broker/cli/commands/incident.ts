/** Defines `lastmile incident report`, which writes the report of an incident. */

import { type Command, InvalidArgumentError } from 'commander';
import { commandName } from '../../base/command-hint.ts';
import { gatherReport } from '../../evidence/reports/gather.ts';
import { linkedPeople } from '../../evidence/reports/linked-people.ts';
import { notIncluded } from '../../evidence/reports/linked-powers.ts';
import { timeOrAgo } from '../input/time.ts';
import { ALSO, HISTORY } from '../investigation/query/open-history.ts';
import {
  formatOf,
  REPORT_OPTIONS,
  REPORT_VIEWS,
  reportVerdict,
  requireOneFormat,
} from '../reports/report-output.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import { screenText } from '../shared/screen.ts';

function reference(text: string): string {
  if (/[\p{L}\p{N}]/u.test(text) && text.length <= 100) return text.trim();
  throw new InvalidArgumentError(
    'Give a reference such as INC-12: at most 100 characters, with a letter or digit.',
  );
}

export function addIncident(program: Command, context: CliContext): void {
  const incident = program.command('incident').description('Report on an incident from the audit log.');
  commandsOf(incident, context)('report', {
    summary: 'write the report of an incident',
    description:
      "Write an incident's timeline, impact, actions taken and still open, and the times to freeze and to rotate. The report gathers the commands and emergency uses whose --reason contains the reference as a whole word. Exit code 5 if it may be incomplete.",
    arguments: {
      '<reference>': {
        help: 'the reference in the --reason of the commands, such as INC-12',
        parse: reference,
      },
    },
    options: {
      '--since <time>': {
        help: 'start of the compromise, for the impact: RFC 3339, or a time ago; default: 7d before the first related finding or action',
        parse: timeOrAgo,
      },
      '--detected-at <time>': {
        help: 'measure the response times from this time; default: the first related finding or action',
        parse: timeOrAgo,
      },
      ...ALSO,
      ...REPORT_OPTIONS,
    },
    examples: [
      'lastmile incident report INC-12',
      'lastmile incident report INC-12 --since 30d --out inc-12.html',
    ],
    connection: HISTORY,
    ...REPORT_VIEWS,
    prepare: requireOneFormat,
    async run(opened, { args, flags: { since, detectedAt } }) {
      const { gatherIncident } = await import('../../evidence/reports/incident.ts');
      const { incidentDocument } = await import('../../evidence/reports/incident-document.ts');
      const { omittedRows } = await import('../../evidence/impact/tables.ts');
      const query = { reference: args.reference, since, detectedAt };
      const found = await gatherReport(opened, (logs) => gatherIncident(logs, query, Date.now()));
      const linked = await linkedPeople(opened.client, found.subjects);
      const data = { ...found, notes: [...found.notes, ...linked.map(notIncluded)] };
      const omitted = omittedRows(data.merged, `${commandName('audit impact')} lists them`);
      return { data, omitted, document: incidentDocument(data) };
    },
    async brief({ data }) {
      const { incidentScreen } = await import('../reports/incident-screen.ts');
      return screenText(incidentScreen(data));
    },
    omissions: ({ omitted }, input) => (formatOf(input) === 'json' ? omitted : []),
    verdict: reportVerdict,
  });
}
