/** Replays one history into the logs of a cluster, and collects what the impact and incident reports conclude. */

import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { mergedLog, type NamedLog } from '../../../broker/audit/query/multi-log.ts';
import { reportText } from '../../../broker/cli/investigation/impact/report-text.ts';
import { impact } from '../../../broker/console/views/impact.ts';
import { periodOf } from '../../../broker/console/views/period.ts';
import type { ViewRequest } from '../../../broker/console/views/view.ts';
import { plainText } from '../../../broker/evidence/document/builders.ts';
import { renderMarkdown } from '../../../broker/evidence/document/markdown.ts';
import { conclusionOf } from '../../../broker/evidence/impact/conclusion.ts';
import { nextSteps } from '../../../broker/evidence/impact/next-steps.ts';
import { gatherIncident } from '../../../broker/evidence/reports/incident.ts';
import { incidentDocument } from '../../../broker/evidence/reports/incident-document.ts';
import { mergeFacts } from '../../../broker/incident/impact/assessment.ts';
import { assessImpact } from '../../../broker/incident/impact/impact.ts';
import type { Suspect } from '../../../broker/incident/impact/report.ts';
import { AuditLogFixture, draftOf } from './audit-log-fixture.ts';

export const ALL_CLEAR =
  /(the key|this version) is safe|Contained at|No key use through|to rotate: +none|^None\.$/m;
/** These depend on the log that an entry is in. */
const POSITIONS = /^(first|last)?(leaf|origin)$|^notes$/i;

export const manifestWith = (peers: readonly string[]): EntryDraft =>
  draftOf('', { kind: 'software-generation', subject: 'lastmile', operation: 'start', detail: { peers } });

/** `logOf` picks each entry's index in `origins`. Entries get the same times however they are spread. */
export async function spread(
  history: readonly EntryDraft[],
  origins: readonly string[],
  logOf: (i: number) => number,
  journalVersionOf?: (i: number) => number,
) {
  const { clock } = new AuditLogFixture();
  const writers = await Promise.all(origins.map(() => new AuditLogFixture().open({ clock })));
  for (const [i, log] of writers.entries()) await log.append(manifestWith(origins.toSpliced(i, 1)));
  for (const [i, draft] of history.entries()) {
    clock.advance(1);
    const writer = writers[logOf(i)]!;
    writer.view = journalVersionOf && (() => ({ version: journalVersionOf(i), ageMs: 0 }));
    await writer.append(draft);
  }
  const logs = origins.map((origin, i): NamedLog => {
    const whole = writers[i]!.reader.queries();
    return {
      origin,
      log: {
        page: async (...query) => ({ ...(await whole.page(...query)), origin }),
        count: (...query) => whole.count(...query),
      },
    };
  });
  return {
    logs,
    now: clock.now() + 1,
    async [Symbol.asyncDispose]() {
      for (const log of writers) await log.close();
    },
  };
}

/** Returns every way to lose one log, or the archive with the older half of one log. */
export async function withOneMissing(logs: readonly NamedLog[]): Promise<NamedLog[][]> {
  const cases: NamedLog[][] = [];
  for (const [i, { origin, log }] of logs.entries()) {
    const prunedBefore = Math.floor((await log.page({}, { limit: 1 })).logSize / 2);
    const kept = <T extends { from?: number | undefined }>(range?: T) => ({
      ...range,
      from: Math.max(range?.from ?? 0, prunedBefore),
    });
    const pruned: NamedLog['log'] = {
      page: async (filter, range) => ({ ...(await log.page(filter, kept(range))), prunedBefore }),
      count: async (filter, by, range) => ({ ...(await log.count(filter, by, kept(range))), prunedBefore }),
    };
    cases.push(logs.toSpliced(i, 1), logs.with(i, { origin, log: pruned }));
  }
  return cases;
}

/** `text` has the command's output, the console page and the report of INC-1, which the logs must mention. */
export async function conclude(logs: readonly NamedLog[], suspect: Suspect, limit: number, now: number) {
  const assessed = await assessImpact(logs, { suspects: [suspect], limit }, now);
  const merged = mergeFacts(assessed, limit);
  const params = new URLSearchParams({ [suspect.kind]: suspect.name });
  const page = await impact({
    log: mergedLog(logs),
    period: periodOf(params, now),
    params,
  } as unknown as ViewRequest);
  const incident = await gatherIncident(logs, { reference: 'INC-1' }, now).catch((error) => {
    if (!/the search is incomplete/.test(String(error))) throw error;
    return undefined;
  });
  const documents = incident ? [page, incidentDocument(incident)] : [page];
  const reports = assessed.map(({ report }) => report);
  const conclusions = {
    merged,
    headline: plainText(conclusionOf(merged)),
    steps: nextSteps(merged),
    sections: page.sections.map(({ title }) => title).filter((title) => title !== 'Notes'),
    incident: [incident?.merged, incident?.containment, incident?.open],
  };
  return {
    merged,
    conclusions: JSON.parse(
      JSON.stringify(conclusions, (name, value) => (POSITIONS.test(name) ? undefined : value)),
    ),
    text: [reportText(merged, reports, limit), ...documents.map((one) => renderMarkdown(one))].join('\n'),
  };
}
