/** Generates a real audit log with six weeks of synthetic traffic, once per run, for all audit benchmarks. */

import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { AuditLogOptions } from '../../broker/audit/options.ts';
import type { CheckpointSigner } from '../../broker/audit/publish/signers.ts';
import { openAuditLog, type Sequencer } from '../../broker/audit/sequencer.ts';
import { systemClock } from '../../broker/audit/write/clock.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { makeLogSigner } from '../../test/fakes/audit/log-signer.ts';
import { GENERATION, generatedUse } from './traffic.ts';

const ORIGIN = 'log.example.org/bench';
const PERIOD_MS = 42 * 86_400_000;
const GROUP = 2000;

export interface GeneratedLog {
  /** The directory of the cleanly closed log. Benchmarks share it: they may append but must not delete. */
  readonly directory: string;
  /** The log's up-to-date index. */
  readonly indexPath: string;
  readonly origin: string;
  readonly signer: CheckpointSigner;
  /** The number of entries, including the few that the log wrote itself. */
  readonly size: number;
  /** The period of the uses, in Unix milliseconds. */
  readonly from: number;
  readonly to: number;
  /** Opens the log as a broker does. The caller must close it. */
  open(more?: Partial<AuditLogOptions>): Promise<Sequencer>;
}

const made = new Map<number, Promise<GeneratedLog>>();

/** Returns a log of `generatedUse(0)` to `generatedUse(uses - 1)`, about 1 kB each. It is deleted when the process exits. */
export function generatedLog(uses: number, signal?: AbortSignal): Promise<GeneratedLog> {
  const log = made.get(uses) ?? generate(uses, signal);
  made.set(uses, log);
  return log;
}

async function generate(uses: number, signal: AbortSignal | undefined): Promise<GeneratedLog> {
  const root = mkdtempSync(join(tmpdir(), 'lastmile-bench-log-'));
  process.once('exit', () => rmSync(root, { recursive: true, force: true }));
  const directory = join(root, 'log');
  mkdirSync(directory, 0o700);
  const options = { origin: ORIGIN, signer: makeLogSigner(ORIGIN), indexPath: join(root, 'audit-index.db') };
  const open: GeneratedLog['open'] = (more) =>
    openAuditLog({ ...options, storage: new FileStorage(directory), ...more });
  const to = Date.now();
  const from = to - PERIOD_MS;
  let now = from;
  const log = await open({ clock: { ...systemClock, now: () => now }, limits: { writeTimeoutMs: 120_000 } });
  try {
    await appendTraffic(log, uses, (n) => {
      signal?.throwIfAborted();
      now = from + Math.floor((n / uses) * PERIOD_MS);
    });
  } finally {
    await log.close();
  }
  return { ...options, directory, size: log.size, from, to, open };
}

/**
 * Appends `uses` entries as fast as the log accepts them.
 * @param before called with each use's number before it is appended
 */
export async function appendTraffic(
  log: Sequencer,
  uses: number,
  before?: (n: number) => void,
): Promise<void> {
  const { leafIndex: generation } = await log.append(GENERATION);
  for (let first = 0; first < uses; first += GROUP) {
    const group = Array.from({ length: Math.min(GROUP, uses - first) }, (_, i) => {
      before?.(first + i);
      return log.append(generatedUse(first + i, generation));
    });
    await Promise.all([...group, log.heads.commit()]);
  }
}
