import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';

// After an upgrade, the old broker and its tokens keep running while the new broker owns the audit log.
it('writes no files after close, despite in-flight or later publish calls', async () => {
  const fixture = new AuditLogFixture();
  const asked: (() => void)[] = [];
  const sign = async (bytes: Uint8Array) => {
    await new Promise<void>((answer) => asked.push(answer));
    return fixture.signer.sign(bytes);
  };
  const log = await fixture.open({ signer: { verifierKey: fixture.signer.verifierKey, sign } });
  const closed = log.close();
  while (asked.length === 0) await nextTurn();
  // A late result, followed by a request for its receipt.
  await log.append(draftOf('api'));
  const late = Promise.allSettled([log.publish()]);
  const answering = setInterval(() => asked.shift()?.(), 1);
  await closed;

  const writes = (['create', 'rename', 'remove'] as const).map((name) => vi.spyOn(fixture.storage, name));
  await late;
  await Promise.allSettled([log.publish()]);
  clearInterval(answering);
  expect(writes.flatMap(({ mock }) => mock.calls as unknown[])).toEqual([]);

  const next = await fixture.open();
  expect(await next.reader.query({ kind: 'key-use' })).toHaveLength(1);
  await fixture.close();
  expect((await fixture.verify()).verdict).toBe('sound');
});
