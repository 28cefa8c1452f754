import { expect, it } from 'vitest';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { callerOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { createTestPki } from '../../../test/fakes/pki.ts';
import type { KeyUseHandlers } from './handler.ts';
import { Router } from './router.ts';

it("verifies request signatures in order per workload, without letting one workload's flood delay another", async () => {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const verified: (string | undefined)[] = [];
  const router = new Router({
    keyUse: new Proxy({} as KeyUseHandlers, { get: () => async () => Buffer.alloc(0) }),
    operators: new Map(),
    audit: new FakeLog(),
    onOverQuota: () => undefined,
    onInternalError: () => undefined,
    notServing: () => [],
    prove: (caller, _key, { proof }) => {
      verified.push(proof);
      return caller;
    },
  });
  for (const connection of [1, 2]) {
    const spiffeId = `spiffe://example.org/${connection}`;
    router.opened(connection, {
      ...callerOf(spiffeId),
      certificate: (await pki.issue({ spiffeId })).chain[0],
    });
  }
  const ask = (connection: number, proof: string) =>
    new Promise((ok, fail) =>
      router.handle(
        { connection, method: 1, deadline: performance.now() + 60_000, payload: Buffer.alloc(0), proof },
        { ok, fail },
      ),
    );
  const flood = Array.from({ length: 1000 }, (_, i) => String(i));
  await Promise.all([...flood.map((proof) => ask(1, proof)), ask(2, 'quiet')]);
  expect(verified.slice(0, 40)).toContain('quiet');
  expect(verified.filter((proof) => proof !== 'quiet')).toEqual(flood);
});
