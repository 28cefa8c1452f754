import { expect, it } from 'vitest';
import { deniedGap, unreadGap } from '../../audit/history/verdict.ts';
import { REPORT_VIEWS, reportVerdict } from './report-output.ts';

it.each([
  [deniedGap('b: the keys are hidden'), expect.stringContaining('need a role')],
  [unreadGap('your role is fine, but b is down'), undefined],
])("advises a wider role by a gap's cause, and writes its message once: $message", (gap, advice) => {
  const report = { data: { gaps: [gap, gap] } };
  expect(() => reportVerdict(report, { flags: { json: true } })).toThrow(
    expect.objectContaining({ exitCode: 5, advice }),
  );
  expect(REPORT_VIEWS.json(report)).toEqual({ gaps: [gap.message] });
});
