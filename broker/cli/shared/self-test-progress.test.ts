import { expect, it, vi } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import { whileSelfTestsProgress } from './self-test-progress.ts';

const timeout = new LastmileError('DEADLINE_EXCEEDED', 'late', {
  code: 'DEADLINE_EXCEEDED',
  performed: 'unknown',
});
const reporting = (...passed: number[]) => ({
  admin: async () => ({ tokens: [{ passedSelfTests: passed.shift() }] }),
});

it('repeats a call that times out while self-tests pass', async () => {
  const call = vi
    .fn()
    .mockRejectedValueOnce(timeout)
    .mockRejectedValueOnce(timeout)
    .mockResolvedValue('done');
  expect(await whileSelfTestsProgress(reporting(10, 20), call)).toBe('done');
});

it('reports the timeout once no more self-tests pass', async () => {
  const call = vi.fn().mockRejectedValue(timeout);
  await expect(whileSelfTestsProgress(reporting(10, 20, 20), call)).rejects.toBe(timeout);
  expect(call).toHaveBeenCalledTimes(3);
});

it('does not repeat a call that fails for another reason', async () => {
  const conflict = new LastmileError('CONFLICT', 'no', { code: 'FAILED_PRECONDITION', performed: 'no' });
  const call = vi.fn().mockRejectedValue(conflict);
  await expect(whileSelfTestsProgress(reporting(10, 20), call)).rejects.toBe(conflict);
  expect(call).toHaveBeenCalledOnce();
});
