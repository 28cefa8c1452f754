/** Admin's methods on lastmile.yaml. No content comes into force through them: the broker reads its own file. */

import type { DiffConfigurationRequest__Output } from '../../proto/gen/lastmile/v1/DiffConfigurationRequest.ts';
import { bounded, type OperatorMethods, operatorOf } from './operator-methods.ts';

export interface OperatorConfiguration {
  /** ReloadConfigurationResponse, but for `log`. @throws Failure CONFLICT when the file is refused */
  reload(by: string): Promise<object>;
  /** DiffConfigurationResponse; of the broker's own file when nothing is given. @throws Failure REQUEST_INVALID */
  diff(content?: Uint8Array, name?: string): Promise<object>;
}

export function serveConfiguration(
  { serve, change, position }: OperatorMethods,
  configuration: () => OperatorConfiguration,
): void {
  serve<DiffConfigurationRequest__Output>('Admin', 'DiffConfiguration', ({ content, file }) =>
    file === '' && content.length === 0
      ? configuration().diff()
      : configuration().diff(content, bounded(file)),
  );
  serve('Admin', 'ReloadConfiguration', async (_request, permission) => {
    const { value, leafIndex } = await change(permission, {}, () =>
      configuration().reload(operatorOf(permission)),
    );
    return { ...value, log: position(leafIndex) };
  });
}
