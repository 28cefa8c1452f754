/** Entry point of a verifier thread. An exception outside a verification ends it, and its pending requests reject. */

import { parentPort } from 'node:worker_threads';
import { collectAfterLoading } from '../../../hsm-adapters/processes/memory-tuning.ts';
import { readBatch, type Verdict, writeVerdicts } from './batch.ts';
import { CheckCache } from './check.ts';
import { VerifierError } from './verifier-error.ts';

const keys = new Map<number, Uint8Array>();
const checks = new CheckCache();

function verifyBatch(batch: ArrayBuffer): Verdict[] {
  const verdicts: Verdict[] = [];
  readBatch(batch, {
    // Copy the key: a view would keep the whole batch in memory while the key is cached.
    key: (number, spki) => keys.set(number, spki.slice()),
    question: (number, algorithm, content, data, signature) => {
      try {
        verdicts.push(checks.of(keyOf(number), algorithm)[content](data, signature));
      } catch (error) {
        verdicts.push(verdictOf(error));
      }
    },
  });
  return verdicts;
}

function keyOf(number: number): Uint8Array {
  const key = keys.get(number);
  if (key === undefined) throw new Error(`no key has number ${number}`);
  return key;
}

function verdictOf(error: unknown): Verdict {
  if (error instanceof VerifierError && (error.reason === 'key-rejected' || error.reason === 'unsupported')) {
    return { reason: error.reason, message: error.message };
  }
  return { reason: 'thread-lost', message: `verification failed with an internal error: ${String(error)}` };
}

const port = parentPort;
if (port === null) throw new Error('verifier-thread.ts must run as a worker thread');
collectAfterLoading();
port.on('message', (batch: ArrayBuffer) => {
  const verdicts = writeVerdicts(verifyBatch(batch));
  port.postMessage(verdicts, [verdicts]);
});
