/**
 * V8 treats `object.property = () => …` as a method definition and allocates the function in the old generation. A
 * per-request closure then retains its whole scope, such as a call or an HTTP/2 stream, until a full collection.
 * Profiles do not point to the line, and one such line can triple the broker's full collections. `const f = () => …;
 * object.property = f` avoids this.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { productFiles, withoutComments } from './source-files.ts';

const ASSIGNED_FUNCTION =
  /(?<!: \w*)(?:\.#?\w+|\w\[[^\]]+\]) (?:\?\?|\|\||&&)?=\s+(?:async )?(?:function\b|(?:<.*>)?\([^()]*\)(?:: [^=;]+)? =>)/;

/** Folders outside the request path. */
const ASIDE = [
  'broker/cli/',
  'broker/console/',
  'broker/evidence/',
  'broker/api/approver-pages/',
  'broker/server/wiring/',
];

/** These files create such functions once per process, token, policy or stream, or a few times a second. */
const SELDOM = [
  'broker/server/cluster/membership-approval.ts',
  'broker/server/cluster/replica-wiring.ts',
  'broker/server/metrics-listener.ts',
  'broker/server/policy/cluster/cluster-policy.ts',
  'broker/server/serve.ts',
  'broker/common/fs/background-output.ts',
  'broker/common/fs/standard-streams.ts',
  'broker/keys/destruction/destructions.ts',
  'broker/audit/history/own-history.ts',
  'broker/audit/retention/retention.ts',
  'broker/client/agent/grpc/server.ts',
  'broker/client/transport/liveness.ts',
  'broker/client/transport/write-ahead.ts',
  'broker/client/workload-api/bounded-client.ts',
  'broker/state/cluster/member/sync-loop.ts',
  'broker/api/egress/child/dispatcher.ts',
  'broker/incident/findings/monitor.ts',
  'broker/keys/tokens/cluster/share.ts',
  'broker/keys/tokens/token-audit.ts',
  'broker/keys/tokens/workers/swapping-token.ts',
  'hsm-adapters/pkcs11/worker/nethsm-counters.ts',
  'hsm-adapters/supervisor/token-supervisor.ts',
  'policy/decide/compile.ts',
  'policy/source/source.ts',
];

test.each([
  ['pending.onAbort = () => this.#abort(id);', true],
  ['this.#wake ??= async (at: number): Promise<void> => {', true],
  ['stream[name] =\n  function () {', true],
  ['pending.onAbort = onAbort;', false],
  ['serialsOf: (name: string) => string[] = () => [];', false],
  ["readonly sign: Adapter['sign'] = (operation) =>", false],
  ['this.#all = (await rows).map((row) => row.id);', false],
  ['readonly #run = (begin: Begin): boolean => {', false],
])(
  'the lint pattern for functions assigned to object properties matches the code %j: %s',
  (code, isAssigned) => {
    expect(ASSIGNED_FUNCTION.test(code)).toBe(isAssigned);
  },
);

test('no per-request closure is assigned directly to a property, where V8 would keep it until a full garbage collection', () => {
  const root = fileURLToPath(new URL('../../', import.meta.url));
  const assigning = productFiles(root)
    .filter((path) => !ASIDE.some((folder) => path.startsWith(folder)))
    .filter((path) => ASSIGNED_FUNCTION.test(withoutComments(readFileSync(join(root, path), 'utf8'))));
  expect(assigning.sort()).toEqual(SELDOM.toSorted());
});
