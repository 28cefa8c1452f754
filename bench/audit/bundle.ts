/** Exports the bundle of a workload with a million entries, and times `lastmile audit verify` on it. */

import { execFile } from 'node:child_process';
import { mkdir, mkdtempDisposable, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { openAuditLog, type Sequencer } from '../../broker/audit/sequencer.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { fetchBundle } from '../../broker/cli/commands/audit/bundle/fetch.ts';
import { policyHash } from '../../broker/server/policy/history.ts';
import { pagesOf } from '../../test/fakes/audit/exporting-log.ts';
import { makeLogSigner } from '../../test/fakes/audit/log-signer.ts';
import { MAIN } from '../../test/fakes/instance/instance.ts';
import type { Row } from '../targets.ts';
import { type Sized, sizeName } from './size.ts';
import { GENERATION, generatedUse, workloadName } from './traffic.ts';

const ORIGIN = 'log.example.org/bundle';
const SUBJECT = workloadName(0);
const POLICY = Buffer.from('version: 1\n');
const GROUP = 1000;
/** A verifier that kept all entries in memory would exceed this heap. */
const SMALL_HEAP = '--max-old-space-size=96';

export async function bundleRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  const uses = sized(1_000_000);
  await using scratch = await mkdtempDisposable(join(tmpdir(), 'lastmile-bench-bundle-'));
  const [directory, file] = [join(scratch.path, 'log'), join(scratch.path, 'bundle')];
  await mkdir(directory, 0o700);
  const signer = makeLogSigner(ORIGIN);
  const log = await openAuditLog({
    storage: new FileStorage(directory),
    origin: ORIGIN,
    indexPath: join(scratch.path, 'index.db'),
    signer,
    limits: { writeTimeoutMs: 120_000 },
  });
  const exportSeconds = await appendUses(log, uses, signal)
    .then(() => secondsOf(() => exportTo(file, log, signal)))
    .finally(() => log.close());
  const verifySeconds = await secondsOf(async () => {
    const args = [SMALL_HEAP, MAIN, 'audit', 'verify', file, '--verifier-key', signer.verifierKey, '--json'];
    const [{ inPeriod, outsidePeriod }] = JSON.parse(
      (await promisify(execFile)(process.execPath, args, { signal })).stdout,
    ).logs;
    if (inPeriod + outsidePeriod !== uses) throw new Error(`the bundle has ${inPeriod} of ${uses} entries`);
  });
  return [
    { measure: `bundle_export_s_${sizeName(uses)}`, value: exportSeconds, unit: 's' },
    { measure: `bundle_verify_s_${sizeName(uses)}`, value: verifySeconds, unit: 's' },
    { measure: 'bundle_bytes_per_entry', value: (await stat(file)).size / uses, unit: 'B' },
  ];
}

/** Interleaves another workload's entries, so that no two entries of the bundle are siblings in the Merkle tree. */
async function appendUses(log: Sequencer, uses: number, signal: AbortSignal): Promise<void> {
  const { leafIndex: generation } = await log.append(GENERATION);
  const policy = policyHash(POLICY);
  for (let first = 0; first < uses; first += GROUP) {
    signal.throwIfAborted();
    const drafts = Array.from({ length: Math.min(GROUP, uses - first) }, (_, n) =>
      generatedUse(first + n, generation),
    );
    await Promise.all(
      drafts.flatMap((draft) =>
        [SUBJECT, workloadName(1)].map((subject) =>
          log.append({ ...draft, subject, policy, attested: undefined }),
        ),
      ),
    );
  }
}

async function exportTo(file: string, log: Sequencer, signal: AbortSignal): Promise<void> {
  const broker = pagesOf(log, SUBJECT, new Map([[policyHash(POLICY), POLICY]]));
  const { chunks } = await fetchBundle([broker], { from: new Date(0).toISOString() });
  await writeFile(file, chunks, { signal });
}

async function secondsOf(work: () => Promise<void>): Promise<number> {
  const begun = performance.now();
  await work();
  return (performance.now() - begun) / 1000;
}
