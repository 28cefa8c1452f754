/** Finds the directories and devices that a PKCS#11 module uses on this host, so that a sandbox can admit them. */

import { modulePaths, orUndefined, statOf, writablePaths } from '../../../common/config/module-paths.ts';
import { readBytesSync } from '../../../common/text/read-file.ts';
import { workerOf } from '../../shared/token-store.ts';
import type { SharedUser } from './shared-user.ts';
import type { ProductionSettings } from './templates.ts';

type Token = Pick<
  ProductionSettings['token'],
  'module' | 'profile' | 'directory' | 'environment' | 'groups'
> &
  SharedUser;

interface ModuleAccess {
  /** The paths that the module's variables and configuration files name. */
  readonly named: readonly string[];
  readonly writable: readonly string[];
  readonly devices: readonly string[];
  readonly usesUsb: boolean;
}

export function moduleAccess(token: Token): ModuleAccess {
  const { named, settings } = modulePaths(token);
  return {
    named,
    writable: writablePaths(token, workerOf(token)),
    devices: named.filter((path) => statOf(path)?.isCharacterDevice()),
    usesUsb: settings.includes('yhusb://') || linksLibusb(token.module),
  };
}

function linksLibusb(module: string): boolean {
  const stats = statOf(module);
  if (stats?.isFile() !== true) return false;
  return orUndefined(() => readBytesSync(module, stats.size))?.includes('libusb-1.0.so') === true;
}
