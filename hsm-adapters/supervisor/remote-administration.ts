/** Implements `TokenAdministration` by sending requests to the token's worker. */

import type { TokenAdministration } from '../adapter.ts';
import type { AdministrationRequest } from '../protocol/worker-frames.ts';
import type { Decode } from './request-table.ts';
import type { WorkerMeter } from './use-meter.ts';
import {
  readChanges,
  readNothing,
  readObjectAttributes,
  readObjectPage,
  readReplicas,
  readTransport,
} from './worker-messages.ts';

/** Sends one request to the current worker. Rejects if no worker is serving. */
export type Administer = <T>(request: AdministrationRequest, decode: Decode<T>) => Promise<T>;

/** `release` is always safe, because references are invalid when no worker runs. `reportLost` receives its errors. */
export function remoteAdministration(
  administer: Administer,
  reportLost: (error: unknown) => void,
  meter: () => WorkerMeter | undefined,
): TokenAdministration {
  return {
    bind: (ref, query, publicKey) =>
      administer({ op: 'bind', ref, query, publicKey: publicKey?.toBase64() }, (payload) => {
        const attributes = readObjectAttributes(payload);
        meter()?.bound(ref, query.ckaId ?? attributes.ckaId);
        return attributes;
      }),
    narrow: (query, purpose) => administer({ op: 'narrow', query, purpose }, readChanges),
    release: (ref) => {
      meter()?.released(ref);
      administer({ op: 'release', ref }, readNothing).catch(reportLost);
    },
    generate: (object) => administer({ op: 'generate', object }, readObjectAttributes),
    openReplicaTransport: () => administer({ op: 'open-replica-transport' }, readTransport),
    generateReplicated: (object, destinations) =>
      administer(
        { op: 'generate-replicated', object, destinations: destinations.map((bytes) => bytes.toBase64()) },
        (payload) => readReplicas(payload, destinations.length),
      ),
    receiveReplica: (transport, object, { wrappedKek, wrappedKey }) =>
      administer(
        {
          op: 'receive-replica',
          transport,
          object,
          wrappedKek: wrappedKek.toBase64(),
          wrappedKey: wrappedKey.toBase64(),
        },
        readObjectAttributes,
      ),
    closeReplicaTransport: (transport) =>
      administer({ op: 'close-replica-transport', transport }, readNothing),
    importWrapped: (request) => {
      const publicKey = request.publicKey?.toBase64();
      return administer(
        { op: 'import-wrapped', request: { ...request, blob: request.blob.toBase64(), publicKey } },
        readObjectAttributes,
      );
    },
    list: (cursor) => administer({ op: 'list', cursor }, readObjectPage),
    destroy: (query) => administer({ op: 'destroy', query }, readNothing),
    destroyBound: (ref, publicKey) =>
      administer({ op: 'destroy-bound', ref, publicKey: publicKey.toBase64() }, readNothing),
  };
}
