import { expect, test, vi } from 'vitest';
import { Failure } from '../../common/errors/failure.ts';
import type { Write } from '../../state/tables/writes.ts';
import type { RetryState } from '../idempotency/retry-state.ts';
import { Releases } from './releases.ts';

const WRITES: Write[] = [{ kind: 'give-uses', approval: 'a', numbers: [1] }];
const OUTAGE = new Failure('STATE_UNAVAILABLE', 'no database');

test('sends a release again until the database takes it, and then no more', async () => {
  const write = vi.fn().mockRejectedValueOnce(OUTAGE).mockRejectedValueOnce(OUTAGE);
  const releases = new Releases({ write });
  await releases.write(WRITES);
  for (let second = 0; second < 4; second++) await releases.resend();
  expect(write.mock.calls).toEqual([[WRITES], [WRITES], [WRITES]]);
});

test.each([
  ['may have been applied', new Failure('STATE_UNAVAILABLE', 'no response', { isUnacknowledged: true })],
  ['failed in an unknown way', new Error('I/O error')],
  ['is for a request that another member has taken over', new Failure('BUSY', 'taken over')],
])('reports a release that %s, and never sends it again', async (_, error) => {
  const write = vi.fn().mockRejectedValue(error);
  const onError = vi.fn();
  const releases = new Releases({ write }, onError);
  await expect(releases.write(WRITES)).rejects.toBe(error);
  await releases.resend();
  expect(write).toHaveBeenCalledOnce();
  expect(onError).toHaveBeenCalledOnce();
});

test('drops a waiting release once its request has written a newer row', async () => {
  const write = vi.fn().mockRejectedValueOnce(OUTAGE);
  const releases = new Releases({ write });
  const request = { revision: 1 } as RetryState;
  await releases.write(WRITES, request);
  request.revision++;
  await releases.resend();
  expect(write).toHaveBeenCalledOnce();
});
