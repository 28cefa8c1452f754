/** Implements the Admin RPCs that diff and reload lastmile.yaml. A reload reads only the broker's own file. */

import type { ResponseOf } from '../../proto/message-types.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, operatorOf } from './operator-methods.ts';

export interface OperatorConfiguration {
  /** Returns a ReloadConfigurationResponse without `log`. @throws Failure CONFLICT if the file is rejected */
  reload(by: string): Promise<ResponseOf<'Admin', 'ReloadConfiguration'>>;
  /** Returns a DiffConfigurationResponse. `content` defaults to the broker's file. @throws Failure REQUEST_INVALID */
  diff(content?: Uint8Array, name?: string): Promise<ResponseOf<'Admin', 'DiffConfiguration'>>;
}

export function serveConfiguration(
  { serve, change, position }: OperatorMethods,
  configuration: () => OperatorConfiguration,
): void {
  serve('Admin', 'DiffConfiguration', ({ content, file }) =>
    file === '' && content.length === 0
      ? configuration().diff()
      : configuration().diff(content, truncateForAudit(file)),
  );
  serve('Admin', 'ReloadConfiguration', async (_request, permission) => {
    const { value, leafIndex } = await change(permission, {}, () =>
      configuration().reload(operatorOf(permission)),
    );
    return { ...value, log: position(leafIndex) };
  });
}
