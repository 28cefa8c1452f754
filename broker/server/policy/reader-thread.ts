/** Entry point of a worker thread that parses one policy, posts the result and exits. */

import { serialize } from 'node:v8';
import { parentPort, workerData } from 'node:worker_threads';
import { analysePolicy } from './analyse-policy.ts';
import type { PackedReadResult, PolicyReadResult, PolicyToRead } from './reader.ts';

const port = parentPort;
if (port === null) throw new Error('reader-thread.ts must run as a worker thread');
const RULES_IN_PIECE = 16;
const { loaded, ...comparison } = await analysePolicy(workerData as PolicyToRead);
const reading: PolicyReadResult = { loaded: { ...loaded, rules: [] }, ...comparison };
const apart = Array.from({ length: Math.ceil(loaded.rules.length / RULES_IN_PIECE) }, (_, piece) =>
  serialize(loaded.rules.slice(piece * RULES_IN_PIECE, (piece + 1) * RULES_IN_PIECE)),
);
// Copy into a dedicated buffer, because a small `Buffer.concat` result is pooled and cannot be transferred.
const pieces = new Uint8Array(Buffer.concat(apart));
const lengths = apart.map(({ length }) => length);
port.postMessage({ reading, pieces, lengths } satisfies PackedReadResult, [pieces.buffer]);
