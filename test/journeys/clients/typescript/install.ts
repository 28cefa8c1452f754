import { cpSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { installedSdk } from '../../harness/packages.ts';
import type { DriverCommand } from '../driver.ts';

/** Puts the driver in `directory`, beside the installed client package. */
export async function install(directory: string): Promise<DriverCommand> {
  symlinkSync(await installedSdk(), join(directory, 'node_modules'));
  cpSync(new URL('driver.mjs', import.meta.url), join(directory, 'driver.mjs'));
  return { command: [process.execPath, 'driver.mjs'], cwd: directory };
}
