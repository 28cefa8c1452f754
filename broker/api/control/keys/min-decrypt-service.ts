/** Implements the RPCs for `min_decrypt_version`: one to raise it (restrictive), one to lower it (permissive). */

import type { KeyCatalog } from '../../../keys/key-catalog.ts';
import { isDestroyedOrDestroying } from '../../../keys/key-state.ts';
import type { MinDecryptVersions } from '../../../keys/lifecycle/min-decrypt-versions.ts';
import { type OperatorMethods, requireReason } from '../operator-methods.ts';
import { type KeyApprovalServices, withKeyApproval } from './key-approval.ts';

interface MinDecryptServices extends KeyApprovalServices {
  readonly catalog: Pick<KeyCatalog, 'versions'>;
  readonly minDecrypt: MinDecryptVersions;
}

export function serveMinDecrypt(
  { serve, change, position }: OperatorMethods,
  services: MinDecryptServices,
): void {
  const { catalog, minDecrypt } = services;
  for (const [method, way] of [
    ['RaiseMinDecryptVersion', 'raise'],
    ['LowerMinDecryptVersion', 'lower'],
  ] as const) {
    serve('Admin', method, async ({ key, version, reason }, permission) => {
      requireReason(reason);
      // Validate before the first audit entry, because a raise that has begun stays in effect after a crash.
      const previous = minDecrypt.check(way, key, version);
      const wanted = { minDecryptVersion: version, previous };
      const asked = { method: `Admin.${method}`, key, wanted } as const;
      const { leafIndex } = await change(
        permission,
        { ...wanted, why: reason },
        (note) =>
          withKeyApproval(services, permission, asked, note, ({ recheck }) =>
            minDecrypt.change(key, previous, version, recheck),
          ),
        { key },
      );
      const below = catalog
        .versions(key)
        .filter((one) => one.version < version && !isDestroyedOrDestroying(one.state));
      return { previous, versionsBelow: below.map((one) => one.version), log: position(leafIndex) };
    });
  }
}
