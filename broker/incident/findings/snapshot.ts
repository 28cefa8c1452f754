/** Stores the detector's progress in a disposable file, so that a start reads only the newest entries. */

import { readFile } from 'node:fs/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { isFileMissing, replaceFile } from '../../common/fs/replace-file.ts';
import type { DetectorState } from '../anomaly/detector.ts';
import type { PatternState } from '../anomaly/expected.ts';
import type { FindingRecord } from './records.ts';

/** Increment this when `Snapshot` or `DetectorState` changes incompatibly. A snapshot in another format is rebuilt. */
const FORMAT = 1;
/** Each line is encoded or parsed in its own event loop turn. */
const WORKLOADS_PER_LINE = 250;

export interface Snapshot {
  /** The number of entries that the detector has read. */
  readonly next: number;
  /** Entries before this one are only learnt from. Absent while detection is off. */
  readonly detecting: { readonly leaf: number; readonly since: string } | undefined;
  /** Reasons why findings may be missing, each with the Unix milliseconds until which it is shown. */
  readonly gaps: Readonly<Record<string, number>>;
  readonly records: readonly FindingRecord[];
  readonly detector: DetectorState;
  /** A stored snapshot may lack it. */
  readonly expected?: PatternState;
  /** The peers whose baselines are included. */
  readonly peers?: readonly string[];
}

type Log = Pick<LogReader, 'origin' | 'size' | 'rootAt'>;

/** The detector must not observe anything until this resolves. */
export async function saveSnapshot(file: string, log: Log, { detector, ...rest }: Snapshot): Promise<void> {
  const { workloads, ...others } = detector;
  const head = { format: FORMAT, origin: log.origin, root: await log.rootAt(rest.next) };
  const lines = [Buffer.from(`${JSON.stringify({ ...head, ...rest, detector: others })}\n`)];
  for (let i = 0; i < workloads.length; i += WORKLOADS_PER_LINE) {
    await nextTurn();
    lines.push(Buffer.from(`${JSON.stringify(workloads.slice(i, i + WORKLOADS_PER_LINE))}\n`));
  }
  const checksum = lines.reduce((sum, line) => crc32(line, sum), 0);
  await replaceFile(file, Buffer.concat([...lines, Buffer.from(String(checksum))]));
}

/** Returns undefined if there is no file. @throws if it is damaged or belongs to another log */
export async function loadSnapshot(file: string, log: Log): Promise<Snapshot | undefined> {
  const bytes = await readFile(file).catch((error: unknown) => {
    if (!isFileMissing(error)) throw error;
  });
  if (bytes === undefined) return undefined;
  const end = bytes.lastIndexOf('\n') + 1;
  if (end === 0 || String(crc32(bytes.subarray(0, end))) !== bytes.toString('latin1', end))
    throw new Error('it is damaged');
  const parts = [];
  for (let start = 0; start < end; await nextTurn()) {
    const stop = bytes.indexOf('\n', start) + 1;
    parts.push(JSON.parse(bytes.toString('utf8', start, stop)));
    start = stop;
  }
  const [{ format, origin, root, ...snapshot }, ...workloads] = parts;
  if (format !== FORMAT) throw new Error('another version wrote it');
  if (origin !== log.origin || snapshot.next > log.size || root !== (await log.rootAt(snapshot.next)))
    throw new Error('it belongs to another audit log');
  return { ...snapshot, detector: { ...snapshot.detector, workloads: workloads.flat() } };
}
