/** Implements `Admin.ListTokenObjects`, which pages through the keys and certificates on one token. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ListedObject } from '../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../base/command-hint.ts';
import { toOperatorFailure } from '../../common/errors/adapter-failure.ts';
import { Failure } from '../../common/errors/failure.ts';
import { kindOf } from '../../keys/expected-attributes.ts';
import { everyObject, type KeyCatalog, type KeyVersion } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import { truncateForAudit } from './free-text.ts';
import type { OperatorMethods } from './operator-methods.ts';

/** Keeps a response within one frame, even if every text has its maximum length. */
const PAGE_OBJECTS = 256;
const MAX_PAUSE_MS = 250;

/** Uses the worker's existing login, so it never sends a PIN. A token that is not logged in cannot be listed. */
export function serveInventory(
  { serve, auditRead }: OperatorMethods,
  { catalog, keys }: { readonly catalog: KeyCatalog; readonly keys: TokenKeys },
): void {
  serve('Admin', 'ListTokenObjects', async (request, permission, call) => {
    await auditRead(permission, { token: truncateForAudit(request.token), continued: request.cursor !== '' });
    const token = keys.tokens.find(({ name }) => name === request.token);
    if (token === undefined)
      throw new Failure('REQUEST_INVALID', `there is no token of that name: see ${lastmile`tokens list`}`);
    const stopAt = (performance.now() + call.answerBy) / 2;
    const objects: ListedObject[] = [];
    let cursor = request.cursor.slice(0, 64);
    do {
      const began = performance.now();
      const page = await token.administration.list(cursor).catch((error: unknown) => {
        throw toOperatorFailure(error);
      });
      objects.push(...page.objects);
      cursor = page.cursor;
      // A step blocks the worker, so leave most of its time to key use.
      if (token.inFlight > 0) await sleep(Math.min(4 * (performance.now() - began), MAX_PAUSE_MS));
    } while (
      cursor !== '' &&
      objects.length < PAGE_OBJECTS &&
      performance.now() < stopAt &&
      !call.aborted &&
      !call.isHurried
    );
    const owners = ownersOn(catalog, token.info?.serial);
    return {
      cursor,
      objects: objects.map((object) => {
        const owner = owners.get(`${object.kind === 'secret-key' ? 'secret' : 'private'} ${object.ckaId}`);
        const bits = object.bits || (owner !== undefined && 'bytes' in owner.spec ? 8 * owner.spec.bytes : 0);
        return { ...object, bits, key: owner?.name, version: owner?.version, state: owner?.state };
      }),
    };
  });
}

/** A public key object or certificate belongs to the private key with its CKA_ID. */
function ownersOn(catalog: KeyCatalog, serial: string | undefined): ReadonlyMap<string, KeyVersion> {
  return new Map(
    catalog.all().flatMap((version) =>
      everyObject(version)
        .filter(({ tokenSerial }) => tokenSerial === serial)
        .map(({ ckaId }) => [`${kindOf(version)} ${ckaId}`, version] as const),
    ),
  );
}
