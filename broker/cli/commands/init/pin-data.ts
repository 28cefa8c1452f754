/** Creates the state directory for `lastmile init --production`, so that lastmile.yaml can pin its ID. */

import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { findUnsafeAncestor, ownersOf } from '../../../common/config/file-checks.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { assignDataId, hasState, readDataId } from '../../../server/recovery/data-id.ts';

/** Returns the ID to pin, or undefined if the directory cannot be created. `status` then advises the setting. */
export async function pinData(config: LastmileConfig): Promise<string | undefined> {
  const { file, state } = config;
  // A repeated run must not give the pinned ID to an empty mount point.
  if (existsSync(file)) return /^data_id: "(.+)"$/m.exec(readTextSync(file))?.[1];
  try {
    if (findUnsafeAncestor(state, ownersOf('state-directory', config)) !== undefined) return undefined;
    if (hasState(state)) return readDataId(state);
    // Token workers may have directories beside the state.
    await mkdir(dirname(state), { recursive: true, mode: 0o711 });
    await mkdir(state, { recursive: true, mode: 0o700 });
    return await assignDataId({ dataId: undefined, state });
  } catch (error) {
    if (error instanceof Error && 'syscall' in error) return undefined;
    throw error;
  }
}
