/** vitest's `setupFiles` for every project. */

import fc from 'fast-check';
import { preloadKillSafeSoftHsm } from './kill-safe-softhsm.ts';
import { SEED } from './seed.ts';

fc.configureGlobal({ seed: SEED });
preloadKillSafeSoftHsm(process.env['RUN_CACHE']!);
