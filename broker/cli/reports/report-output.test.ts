import { PassThrough } from 'node:stream';
import { expect, it } from 'vitest';
import { deniedGap, unreadGap } from '../../audit/history/verdict.ts';
import { writeReport } from './report-output.ts';

it.each([
  [deniedGap('b: the keys are hidden'), expect.stringContaining('need a role')],
  [unreadGap('your role is fine, but b is down'), undefined],
])("advises a wider role by a gap's cause, and writes its message once: $message", async (gap, advice) => {
  const stdout = new PassThrough();
  const error = await writeReport({ stdout }, { json: true }, { gaps: [gap, gap] }, {}).catch((one) => one);
  expect([error.exitCode, error.advice]).toEqual([5, advice]);
  expect(JSON.parse(stdout.read())).toEqual({ gaps: [gap.message] });
});
