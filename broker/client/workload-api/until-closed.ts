/**
 * Stops a gRPC channel from dialling after it is closed. It lives here because the Workload API process can read only
 * this folder.
 */

import type { ChannelCredentials } from '@grpc/grpc-js';

/**
 * Works around a leak in grpc-js 1.14: a channel that is closed during its backoff dials once more and never closes
 * that connection. After an outage, each failed attempt would occupy one of the server's connection slots. grpc-js
 * destroys the connector on close and calls `waitForReady` before each dial, so this makes `waitForReady` reject after
 * `destroy`.
 *
 * The connector is private to grpc-js. If a version lacks it, the credentials stay unchanged, and at worst that
 * connection leaks.
 */
export function preventDialAfterClose(credentials: ChannelCredentials): ChannelCredentials {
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
