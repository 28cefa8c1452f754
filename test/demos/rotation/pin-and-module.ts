/** The PINs of both tokens of a running instance are changed, and their module file is replaced by its next version. */

import type { ControlClient } from '../../../broker/client/control-client.ts';
import {
  configureNextPins,
  installNextVersion,
  keepNextPins,
  ownModule,
  runTokens,
  writeNextPins,
} from '../../fakes/instance/changing-tokens.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';

export function pinAndModule() {
  const module = ownModule();
  return {
    /** Call this before the instance starts. */
    prepare(directory: string): void {
      module.configure(directory);
      configureNextPins(directory);
    },
    /** @throws if a command fails, or if a token still uses the old module */
    async replace({ directory }: Pick<RunningInstance, 'directory'>, admin: ControlClient): Promise<void> {
      writeNextPins(directory, 'a', 'b');
      await runTokens(directory, 'change-pin a b --others-hold');
      await keepNextPins(directory, 'a', 'b');
      const digest = installNextVersion(module.file);
      await runTokens(directory, 'swap-module a --trial 0s');
      const { tokens } = await admin.admin('ListTokenChanges', {});
      const left = tokens.find(({ moduleSha256 }) => moduleSha256 !== digest);
      if (left !== undefined) throw new Error(`token ${left.token} has the module of before`);
    },
    [Symbol.dispose]: module[Symbol.dispose],
  };
}
