/** Tests the connection to each peer of a configuration. It sends no request, so no receiver sees an event. */

import { once } from 'node:events';
import { connect } from '../../../common/http/connect.ts';
import type { EgressProcessConfiguration } from '../protocol.ts';
import { reasonOf } from './outbound/delivery-error.ts';
import { secureContextOf } from './sinks/exporter.ts';

const CONNECT_LIMIT_MS = 3_000;

/** Reads the TLS files before privileges are dropped. The check returns a line per unreachable peer. */
export function peerCheck(
  configuration: EgressProcessConfiguration,
  urlOf: (destination: string) => string,
): () => Promise<string[]> {
  const { destinations, sinks, witnesses, collector, egress } = configuration;
  const peers = [
    ...destinations.flatMap((one) =>
      one.kind !== 'hook' ? { ...one, url: urlOf(one.name), key: `courier.destinations[${one.name}]` } : [],
    ),
    ...(sinks?.all ?? []).flatMap(({ url, ...sink }) =>
      url === undefined ? [] : { ...sink, url, key: `audit.sinks[${sink.name}]` },
    ),
    ...(witnesses?.urls.map((url) => ({ url, caFile: witnesses.caFile, key: 'audit.witnesses' })) ?? []),
    ...(collector === undefined ? [] : [{ ...collector, key: 'telemetry.otlp' }]),
  ].map((peer) => ({ key: peer.key, url: new URL(peer.url), tls: { secureContext: secureContextOf(peer) } }));
  const check = async ({ key, url, tls }: (typeof peers)[number]): Promise<string[]> => {
    try {
      const socket = await connect(url, { egress, tls }, AbortSignal.timeout(CONNECT_LIMIT_MS));
      // An orderly close keeps a connection reset out of the peer's log.
      await once(socket.end().resume(), 'close').catch(() => undefined);
      return [];
    } catch (error) {
      // The rest of a URL may hold a secret.
      return [`${key}: cannot connect to ${url.host}: ${reasonOf(error as Error)}`];
    }
  };
  return async () => (await Promise.all(peers.map(check))).flat();
}
