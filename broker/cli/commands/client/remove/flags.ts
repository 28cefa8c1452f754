/** The options of `lastmile client remove`. */

import { REASON } from '../../../shared/common-options.ts';
import type { ConnectionFlags } from '../../../shared/connection.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { DRY_RUN } from '../../workload/flags.ts';

export const REMOVE_OPTIONS = {
  '--also <id>': {
    help: 'another name of the same person, such as a login ID or approver/ID, to freeze and remove too (repeatable)',
    parse: (text: string, earlier: string[] = []): string[] => [...earlier, text],
  },
  ...REASON,
  ...DRY_RUN,
} as const;

export type RemoveFlags = ConnectionFlags & FlagsOf<typeof REMOVE_OPTIONS>;
