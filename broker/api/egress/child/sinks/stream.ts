/** Delivers over plain TCP or TLS, where the receiver sends no acknowledgement. */

import { type ConnectOptions, connect } from '../../../../common/http/connect.ts';
import { DeliveryError } from '../outbound/delivery-error.ts';

const LINGER_MS = 100;

/**
 * Sends one delivery on its own connection. A successful write has only reached the local kernel. Delivery is confirmed
 * when the receiver closes in response to our close, which it sees after the last byte. A receiver that dies with
 * unread bytes resets the connection instead.
 *
 * A receiver that rejects us, such as a proxy without a backend or a server that refuses our certificate, may also
 * close cleanly. We therefore keep our side open for a little over two round trips, and treat a close that precedes
 * ours as a failure.
 *
 * @throws DeliveryError, or the system error
 */
export async function sendStream(
  url: URL,
  text: string,
  options: ConnectOptions,
  timeoutMs: number,
): Promise<void> {
  const began = performance.now();
  const signal = AbortSignal.timeout(timeoutMs);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const socket = await connect(url, options, signal).catch((error: Error) => {
    throw error.name === 'AbortError' ? new DeliveryError('no answer in time') : error;
  });
  let hasClosed = false;
  const close = (): void => {
    hasClosed = true;
    socket.end();
  };
  const lingerMs = Math.min(LINGER_MS + 2 * (performance.now() - began), timeoutMs / 2);
  // Timers run before sockets are polled. setImmediate lets a close that has already arrived be seen first.
  socket.write(text, () => setTimeout(() => setImmediate(close), lingerMs));
  socket.on('error', (error) => reject(signal.aborted ? new DeliveryError('no answer in time') : error));
  socket.on('close', () => reject(new DeliveryError('the receiver closed the connection early')));
  socket.on('end', () =>
    hasClosed ? resolve() : reject(new DeliveryError('the receiver closed the connection early')),
  );
  socket.resume();
  try {
    await promise;
  } finally {
    socket.destroy();
  }
}
