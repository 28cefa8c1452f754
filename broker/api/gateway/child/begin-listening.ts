/** Starts the listener of the publication or metrics gateway and drops privileges before serving any request. */

import {
  type ChildUser,
  dropPermissions,
  dropPrivileges,
} from '../../../../hsm-adapters/processes/child-side.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { GatewayFrame, type InheritedSockets } from '../protocol.ts';
import type { HttpListener } from './https-listener.ts';

interface Child {
  readonly channel: FrameChannel;
  readonly user: ChildUser | undefined;
  /** Resolves when the broker sends Accept. Awaited only if `isWaiting` is set. */
  readonly mayAccept: Promise<void>;
}

/** Reports the result to the broker and closes the pipe on failure. @returns true if the gateway is listening */
export async function beginListening(
  listener: HttpListener,
  {
    host: address,
    port,
    descriptors,
    isWaiting,
  }: InheritedSockets & { readonly host: string; readonly port: number },
  { channel, user, mayAccept }: Child,
): Promise<boolean> {
  const sayReady = (): void =>
    channel.send(GatewayFrame.Listening, 0, Buffer.from(JSON.stringify({ address, port })));
  if (isWaiting) {
    sayReady();
    await mayAccept;
  }
  try {
    await listener.listen(descriptors[0]!);
  } catch (error) {
    const { code = 'UNKNOWN', message } = error as NodeJS.ErrnoException;
    channel.send(GatewayFrame.ListenFailed, 0, Buffer.from(JSON.stringify({ code, message })));
    channel.end();
    return false;
  }
  // This runs in the same event loop turn as `listen`, before any untrusted input is read.
  dropPrivileges(user);
  dropPermissions(['net', 'fs.read']);
  listener.open();
  if (!isWaiting) sayReady();
  return true;
}
