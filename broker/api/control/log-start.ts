/** Where the audit log begins, for answers that must say whether they are complete. */

import { logStartOf } from '../../audit/query/completeness.ts';
import type { LogStart } from '../../audit/query/questions.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';

/** The start of the whole log, regardless of the caller's scope: every role must learn that an answer is incomplete. */
export async function startOfLog(log: Pick<LogReader, 'questions'>): Promise<LogStart> {
  const whole = log.questions({});
  return await logStartOf(whole, await whole.page({}, { before: 0 }));
}
