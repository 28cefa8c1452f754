/** Lets a call that waits for self-tests outlast its deadline. */

import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';

/** Repeats an idempotent call after each timeout, as long as more self-tests have passed since the previous one. */
export async function whileSelfTestsProgress<T>(
  client: Pick<ControlClient, 'admin'>,
  call: () => Promise<T>,
): Promise<T> {
  let passedBefore = 0;
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof LastmileError) || error.reason !== 'DEADLINE_EXCEEDED') throw error;
      // A role without ListTokens cannot see the progress, and gets the timeout.
      const { tokens } = await client.admin('ListTokens', {}).catch(() => Promise.reject(error));
      const passed = tokens.reduce((sum, { passedSelfTests }) => sum + passedSelfTests, 0);
      if (passed === passedBefore) throw error;
      passedBefore = passed;
    }
  }
}
