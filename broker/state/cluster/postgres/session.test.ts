import { once } from 'node:events';
import { createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { FakePauses } from '../../../../test/fakes/runner/fake-pauses.ts';
import { Session } from './session.ts';

test('a pause of the process does not count against the time that the database has to answer', async () => {
  await using silent = createServer((socket) => socket.on('error', () => undefined).resume());
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  using pauses = new FakePauses();
  const hosts = [{ host: '127.0.0.1', port: silent.address().port }];
  const failed = vi.fn();
  const opening = Session.open({ hosts, name: 'db', user: 'broker', timeoutMs: 2000 }, 2000).catch(failed);
  await once(silent, 'connection');
  pauses.pause(5000);
  vi.advanceTimersByTime(2000);
  await nextTurn();
  await nextTurn();
  const failuresAfterPause = failed.mock.calls.length;
  vi.advanceTimersByTime(2000);
  await opening;
  expect(failuresAfterPause).toBe(0);
  expect(failed.mock.calls[0][0].message).toContain('no answer within 2000 ms');
});
