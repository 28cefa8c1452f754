import { expect, it } from 'vitest';
import { callsOfUse } from './entry-calls.ts';

const OK = { token: 'a', outcome: 'ok' };
const CHECK = { ...OK, calls: 1, confirms: true };
const catalog = {
  find: (_key, version) => ({ spec: { type: 'aes' }, objects: [{ tokenSerial: 'a', ckaId: `v${version}` }] }),
};

it.each([
  [{ operation: 'decrypt-raw', version: 1, attempts: [OK] }, ['v1 1']],
  [{ operation: 're-encrypt', version: 2, attempts: [OK, OK] }, ['v1 1', 'v2 2']],
  [{ operation: 'encrypt', version: 1, attempts: [OK] }, ['v1 2']],
  [{ operation: 'encrypt', version: 1, attempts: [{ ...OK, calls: 1 }, CHECK] }, ['v1 1', 'v1 1']],
  [
    { operation: 're-encrypt', version: 2, attempts: [OK, { ...OK, calls: 1 }, CHECK] },
    ['v1 1', 'v2 1', 'v2 1'],
  ],
  [
    { operation: 'generate-data-key', version: 1, attempts: [{ ...OK, outcome: 'failed', calls: 0 }, OK] },
    ['v1 0', 'v1 2'],
  ],
  [{ operation: 'verify-mac', version: 3, attempts: [OK, OK], inputs: { tried: [3, 1] } }, ['v3 1', 'v1 1']],
  // The stored entry has lost its first attempt.
  [
    { operation: 'verify-mac', version: 1, attempts: [OK, OK], inputs: { tried: [3, 2, 1] } },
    ['v2 1', 'v1 1'],
  ],
])('derives the expected HSM calls per key version from the audit entry %j', (entry, expected) => {
  const calls = [];
  const use = { kind: 'key-use', key: 'legacy', inputs: { pinned: 1 }, ...entry };
  callsOfUse(use, catalog, (_serial, ckaId, count) => calls.push(`${ckaId} ${count}`));
  expect(calls).toEqual(expected);
});
