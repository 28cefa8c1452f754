import { cpSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../../counterparts/support.ts';
import { Guide } from '../../../fakes/commands/guide.ts';
import { installedSdk } from '../../harness/packages.ts';
import type { DriverCommand } from '../driver.ts';

/** Puts the driver in `directory`, beside the installed client package. */
export async function install(directory: string): Promise<DriverCommand> {
  symlinkSync(await installedSdk(), join(directory, 'node_modules'));
  // Other tests share that node_modules, so the JWT library goes into one of the service's own.
  const service = join(directory, 'service');
  cpSync(join(ROOT, 'node_modules/jose'), join(service, 'node_modules/jose'), { recursive: true });
  cpSync(new URL('driver.mjs', import.meta.url), join(service, 'driver.mjs'));
  const example = new Guide('docs/reference/sdk.md', { cwd: service }).take('Verify JWTs');
  writeFileSync(join(service, 'verifier.mjs'), example);
  return { command: [process.execPath, 'driver.mjs'], cwd: service };
}
