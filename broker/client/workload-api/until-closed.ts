/** Stops a closed gRPC channel from dialling. It lives here because the Workload API process reads only this folder. */

import type { ChannelCredentials } from '@grpc/grpc-js';

/**
 * In grpc-js 1.14, a channel closed during its backoff dials once more and leaks that connection, which takes a
 * server slot. grpc-js destroys the connector on close and calls `waitForReady` before each dial, so this makes that
 * call reject. The connector is private: if a version lacks it, the credentials stay unchanged.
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
