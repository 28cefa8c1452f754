/** Keeps a gRPC channel from connecting after it was closed. Here because the Workload API's process reads only this folder. */

import type { ChannelCredentials } from '@grpc/grpc-js';

/**
 * In grpc-js 1.14, a channel that is closed during its back-off dials once more, and nobody ever closes that connection.
 * After an outage, each failed attempt would hold one of the server's places. The connector is told of the close, and is
 * asked before each dial.
 *
 * The connector is private to grpc-js. If a version lacks it, the credentials stay unchanged, and at worst that connection leaks.
 */
export function untilClosed(credentials: ChannelCredentials): ChannelCredentials {
  if (typeof credentials._createSecureConnector !== 'function') return credentials;
  const create = credentials._createSecureConnector.bind(credentials);
  credentials._createSecureConnector = (...settings) => {
    const connector = create(...settings);
    if (typeof connector?.destroy !== 'function' || typeof connector.waitForReady !== 'function')
      return connector;
    const destroy = connector.destroy.bind(connector);
    connector.destroy = () => {
      connector.waitForReady = () => Promise.reject(new Error('the channel is closed'));
      destroy();
    };
    return connector;
  };
  return credentials;
}
