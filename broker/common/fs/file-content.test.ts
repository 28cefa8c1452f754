import { existsSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { readContent } from './file-content.ts';

// Its size is given as 0, as of a file that grows once it is open.
const LONGER = '/proc/self/cmdline';

test.runIf(existsSync(LONGER))(
  'a file that is longer than it says is read whole, up to the limit',
  async () => {
    const whole = readFileSync(LONGER);
    expect((await readContent(LONGER, whole.length)).bytes).toEqual(whole);
    expect(await readContent(LONGER, whole.length - 1)).toMatchObject({
      bytes: undefined,
      problem: `${LONGER} is larger than ${whole.length - 1} bytes`,
    });
  },
);
