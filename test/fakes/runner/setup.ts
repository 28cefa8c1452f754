/** vitest's `setupFiles` for every project. */

import { join, relative } from 'node:path';
import * as fc from 'fast-check';
import { expect } from 'vitest';
import { preloadKillSafeSoftHsm } from '../modules/kill-safe-softhsm.ts';
import { SEED } from './seed.ts';
import { useBuild } from './test-build.ts';

fc.configureGlobal({ seed: SEED });
// A top-level bash takes Node's pipes, which are sockets, for a remote login, and reads a ~/.bashrc that may change PATH.
process.env['SHLVL'] = '1';
// A run of only unit tests has no build.
const cache = process.env['RUN_CACHE'];
if (cache !== undefined) preloadKillSafeSoftHsm(cache);

useBuild(cache, relative(join(import.meta.dirname, '../..'), expect.getState().testPath ?? ''));
