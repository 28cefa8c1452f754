import { expect, onTestFinished, test, vi } from 'vitest';
import Progress from '../../../.ci/progress.ts';

test('prints the counts and the running files at intervals, and errors at once, until the run ends', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const log = vi.fn();
  const files = ['passes', 'fails', 'hangs'].map((name) => ({
    relativeModuleId: name,
    ok: () => name !== 'fails',
    errors: () => [],
    children: {
      allSuites: () => [{ fullName: 'a suite', errors: () => [{ message: 'its hook threw' }] }],
      allTests: () => [
        { fullName: 'a passed test', result: () => ({}) },
        { fullName: 'a failed test', result: () => ({ errors: [{ message: 'unequal', diff: '- 1\n+ 2' }] }) },
      ],
    },
  }));
  const progress = new Progress();
  progress.onInit({ logger: { log } });
  progress.onTestRunStart(files);
  vi.advanceTimersToNextTimer();
  for (const file of files) progress.onTestModuleQueued(file);
  for (const file of files.slice(0, 2)) progress.onTestModuleEnd(file);
  vi.advanceTimersToNextTimer();
  progress.onTestRunEnd();
  vi.advanceTimersToNextTimer();
  expect(log.mock.calls.flat()).toEqual([
    '0 of 3 files done, 0 failed',
    'failed: fails: a suite\nits hook threw',
    'failed: fails: a failed test\nunequal\n- 1\n+ 2',
    '2 of 3 files done, 1 failed; running hangs',
  ]);
});
