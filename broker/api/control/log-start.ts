/** Where the audit log begins, for answers that must say whether they are complete. */

import type { LogReader } from '../../audit/ask/log-reader.ts';
import { logStartOf } from '../../audit/question/completeness.ts';
import type { LogStart } from '../../audit/question/questions.ts';

/** The start of the whole log, regardless of the caller's scope: every role must learn that an answer is incomplete. */
export async function startOfLog(log: Pick<LogReader, 'questions'>): Promise<LogStart> {
  const whole = log.questions({});
  return await logStartOf(whole, await whole.page({}, { before: 0 }));
}
