/** Revokes this broker's credentials for a bearer token when another broker rebinds the token to a new key. */

import type { Cluster } from '../../state/cluster/cluster.ts';
import { BearerRows, type BearerStore } from '../../state/tables/bearer-rows.ts';
import type { Credentials } from './credentials.ts';

export function followRebinds(
  cluster: Pick<Cluster, 'follow'>,
  store: BearerStore,
  credentials: Pick<Credentials, 'supersede'>,
): Disposable {
  return cluster.follow(BearerRows, async (calls) => {
    if (calls.length === 0) for (const row of await store.moved()) credentials.supersede(row);
    for (const call of calls) {
      const digests =
        call.method === 'bind'
          ? call.parameters[0]
              .flat()
              .flatMap(({ digest, rebindsPerHour }) => (rebindsPerHour > 0 ? digest : []))
          : call.method === 'put'
            ? [call.parameters[0].digest]
            : [];
      for (const digest of digests) {
        const row = await store.last(digest);
        if (row !== undefined) credentials.supersede(row);
      }
    }
  });
}
