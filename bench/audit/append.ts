/**
 * Compares audit log appends with writing the same prepared bytes to a plain file, with one fdatasync per group.
 * `audit_append` covers the whole log, including encoding, hashing, publishing, indexing and signing. `audit_segment`
 * covers only its write-ahead file.
 */

import { mkdtempDisposable, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openAuditLog } from '../../broker/audit/sequencer.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { encodeBatch } from '../../broker/audit/write/segment.ts';
import { makeLogSigner } from '../../test/fakes/audit/log-signer.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { generatedUse } from './traffic.ts';

const ORIGIN = 'log.example.org/append';
const ROUNDS = 3;
/** The target applies to the row without a suffix. */
const SHAPES = [
  { suffix: '_group1', entries: 1, groups: 3000 },
  { suffix: '', entries: 16, groups: 1000 },
  { suffix: '_group256', entries: 256, groups: 100 },
] as const;

export async function appendRows(signal: AbortSignal): Promise<readonly Row[]> {
  const rows: Row[] = [];
  for (const { suffix, entries, groups } of SHAPES) {
    const rounds: Awaited<ReturnType<typeof round>>[] = [];
    while (rounds.length < ROUNDS) {
      signal.throwIfAborted();
      rounds.push(await round(entries, groups));
    }
    rows.push(
      {
        measure: `audit_append_vs_plain${suffix}`,
        value: median(rounds.map(({ log, plain }) => plain / log)),
        unit: 'ratio',
      },
      {
        measure: `audit_segment_vs_plain${suffix}`,
        value: median(rounds.map(({ segment, plain }) => plain / segment)),
        unit: 'ratio',
      },
      {
        measure: `audit_append_per_s${suffix}`,
        value: (entries * groups) / median(rounds.map(({ log }) => log)),
        unit: '1/s',
      },
    );
  }
  return rows;
}

/** Returns the seconds that each method took. */
async function round(
  entries: number,
  groups: number,
): Promise<{ log: number; plain: number; segment: number }> {
  await using scratch = await mkdtempDisposable(join(tmpdir(), 'lastmile-bench-append-'));
  const storage = new FileStorage(scratch.path);
  const drafts = Array.from({ length: groups }, (_, group) =>
    Array.from({ length: entries }, (_, i) => generatedUse(group * entries + i, 0)),
  );
  const audit = await openAuditLog({
    storage,
    origin: ORIGIN,
    signer: makeLogSigner(ORIGIN),
    indexPath: join(scratch.path, 'index.db'),
  });
  const first = audit.size;
  const log = await seconds(async () => {
    for (const group of drafts) await Promise.all(group.map((draft) => audit.append(draft)));
    await audit.publish();
  });
  const logged: Uint8Array[] = [];
  for await (const { bytes } of audit.reader.read(first)) logged.push(bytes);
  await audit.close();
  const bodies = drafts.map((_, group) =>
    Buffer.concat(logged.slice(group * entries, (group + 1) * entries)),
  );

  await using file = await open(join(scratch.path, 'plain'), 'a');
  const plain = await seconds(async () => {
    for (const body of bodies) {
      await file.write(body);
      await file.datasync();
    }
  });
  const segment = await seconds(async () => {
    const durable = await storage.createDurable('segment');
    for (const body of bodies) await durable.append(encodeBatch(0, entries, [body]));
    await durable.close();
  });
  return { log, plain, segment };
}

async function seconds(work: () => Promise<void>): Promise<number> {
  const begun = performance.now();
  await work();
  return (performance.now() - begun) / 1000;
}
