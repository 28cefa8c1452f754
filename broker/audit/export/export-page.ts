/** Exports one log's section of an audit bundle in bounded pages (see docs/reference/bundle-format.md). */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { LogHeads } from '../heads/log-heads.ts';
import { firstEntries, MAX_LIMIT } from '../query/queries.ts';
import type { LogReader } from '../reader/log-reader.ts';
import { encodeText, formatHashes, formatRecord } from '../tlog/bundle/records.ts';
import type { Commitment } from '../tlog/heads/commitment.ts';
import { parseKeyList } from '../tlog/key-list.ts';
import { ExportError, formatPageToken, parsePageToken } from './page-token.ts';
import { type Disclosure, PageWriter, textOf } from './page-writer.ts';
import { sectionEnd } from './section-end.ts';

export interface ExportedLog {
  readonly reader: LogReader;
  readonly heads: LogHeads;
}

/** Times are RFC 3339, UTC, with milliseconds. */
interface Period {
  readonly since: string;
  /** Exclusive. Defaults to now. */
  readonly until?: string | undefined;
}

export type ExportQuery = { readonly subject: string } & (Period | { readonly pageToken: string });

interface ExportedPage {
  readonly origin: string;
  readonly content: Uint8Array;
  /** Empty on the last page. */
  readonly nextPageToken: string;
  /** Set on the first page: the requested end of the period, or the broker's current time if that is earlier. */
  readonly until: string;
}

/** Time limit for each of the two steps, searching and writing. Remaining entries go on the next page. */
const STEP_MS = 1000;
const TURN_MS = 2;

/** @throws ExportError, AuditError, or the signal's reason */
export async function exportPage(
  log: ExportedLog,
  query: ExportQuery,
  disclosure: Disclosure,
  signal?: AbortSignal,
): Promise<ExportedPage> {
  const { reader } = log;
  const { page, until } =
    'pageToken' in query ? await resume(log, query.pageToken) : await begin(log, query, disclosure, signal);
  const { position } = page;
  if (position.from < position.before) await fill(page, reader, query.subject, disclosure, signal);
  const nextPageToken = position.from < position.before ? formatPageToken(position) : '';
  return { origin: reader.origin, content: page.content, nextPageToken, until };
}

async function resume({ reader }: ExportedLog, pageToken: string) {
  const position = parsePageToken(pageToken, (await reader.getCheckpoint())?.treeSize ?? 0);
  return { page: new PageWriter(position, reader.nodes()), until: '' };
}

/** Starts the first page with the checkpoint, key lists and the subject's chain head at both ends of the period. */
async function begin(
  { reader, heads }: ExportedLog,
  { subject, since, until: asked }: Period & { subject: string },
  disclosure: Disclosure,
  signal: AbortSignal | undefined,
) {
  // After a clock rollback, the period's entries may lie outside the commitments found by time.
  const outermost = async (oldestFirst: boolean) => {
    const filter = { workload: subject, since, until: asked };
    const { entries } = await firstEntries(reader.queries({ signal }), filter, { limit: 1, oldestFirst });
    return entries[0]?.leafIndex;
  };
  const first = await heads.before(since, await outermost(true));
  if ((first?.leaf ?? 0) < reader.prunedBefore)
    throw prunedError(reader.prunedBefore, await heads.atOrAfter(since, reader.prunedBefore - 1));
  const earliestEnd =
    (asked === undefined ? undefined : await heads.atOrAfter(asked, await outermost(false))) ??
    (await heads.commit());
  const section = { subject, from: first?.leaf ?? 0, earliestEnd };
  const last = await sectionEnd(reader.queries({ signal }), heads, section, disclosure);
  const until = asked !== undefined && asked < last.time ? asked : last.time;
  if (since >= until) throw new ExportError('REQUEST_INVALID', `the period must begin before ${until}`);

  const boundOf = async (commitment: Commitment) => ({
    leaf: commitment.leaf,
    proof: await heads.prove(commitment, subject, signal),
    entry: textOf((await reader.getEntry(commitment.leaf))!),
  });
  const bounds = { from: first && (await boundOf(first)), to: await boundOf(last) };
  // Use a current checkpoint. An older one may be large enough, but its key may have been retired since.
  const { note, treeSize } = await reader.witnessedCheckpoint();
  const range = { from: section.from, before: (bounds.to.proof.head?.leaf ?? -1) + 1 };
  const recent = { policy: [], evidence: [], cited: [] };
  const page = new PageWriter({ treeSize, ...range, offset: 0, recent }, reader.nodes());

  page.write(formatRecord('checkpoint', encodeText(note)));
  for (const list of reader.keyLists) {
    const fromSize = parseKeyList(list).treeSize;
    if (fromSize >= treeSize) break;
    const { hashes } = await reader.getProof({ fromSize }, treeSize);
    page.write(formatRecord('key-list', formatHashes(hashes), encodeText(list)));
  }
  for (const type of ['from', 'to'] as const) {
    const bound = bounds[type];
    if (bound !== undefined)
      page.write(
        formatRecord(
          type,
          encodeText(JSON.stringify(bound.proof)),
          await page.placeOf(bound.leaf),
          bound.entry,
        ),
      );
  }
  return { page, until };
}

async function fill(
  page: PageWriter,
  reader: LogReader,
  subject: string,
  disclosure: Disclosure,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { from, before } = page.position;
  const { entries, rest, prunedBefore } = await reader
    .queries({ signal, stopAt: performance.now() + STEP_MS })
    .page({ workload: subject }, { from, before, oldestFirst: true, limit: MAX_LIMIT });
  if (from < prunedBefore) throw prunedError(prunedBefore);
  const begun = performance.now();
  let turnEnds = begun + TURN_MS;
  for (const entry of entries) {
    if (!(await page.add(entry, disclosure, signal))) return;
    if (performance.now() < turnEnds) continue;
    if (performance.now() > begun + STEP_MS) return;
    await nextTurn();
    signal?.throwIfAborted();
    turnEnds = performance.now() + TURN_MS;
  }
  page.position.from = rest?.from ?? before;
}

function prunedError(prunedBefore: number, oldest?: Commitment): ExportError {
  const when =
    oldest === undefined ? 'later' : `at ${new Date(Date.parse(oldest.time) + 1).toISOString()} or later`;
  return new ExportError(
    'CONFLICT',
    `entries before ${prunedBefore} are pruned: begin the period ${when}, or restore them (see docs/guides/audit-bundles.md)`,
  );
}
