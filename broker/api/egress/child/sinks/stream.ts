/** Delivers over TCP or TLS, where no receiver acknowledges anything. */

import { type ConnectOptions, connect } from '../../../../common/http/connect.ts';
import { DeliveryError } from '../outbound/delivery-error.ts';

const LINGER_MS = 100;

/**
 * One connection for one delivery. A write that succeeds has only reached our own kernel; what counts is that the receiver
 * closes in answer to our close, which it sees after the last byte. One that dies with bytes unread resets the connection.
 *
 * A receiver that turns us away (a proxy without a backend, a refused client certificate) may close in good order too. So we
 * keep our side open for two round trips and a little more, and a close that comes before ours is a failure.
 *
 * @throws DeliveryError, or the system's error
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
  // Timers run before sockets are polled: with setImmediate, a close that has arrived already is seen first.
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
