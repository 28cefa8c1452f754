/** How the publication gateway and the metrics gateway take their socket, give up their privileges, and only then answer. */

import {
  type ChildUser,
  dropPermissions,
  dropPrivileges,
} from '../../../../hsm-adapters/processes/child-side.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { EdgeFrame, type Inherited } from '../protocol.ts';
import type { HttpListener } from './https-listener.ts';

interface Child {
  readonly channel: FrameChannel;
  readonly user: ChildUser | undefined;
  /** Resolves at the broker's Accept; awaited only where the configuration says `isWaiting`. */
  readonly mayAccept: Promise<void>;
}

/** Tells the broker how it went, and ends the pipe where it could not listen. @returns whether it listens */
export async function beginListening(
  listener: HttpListener,
  {
    host: address,
    port,
    descriptors,
    isWaiting,
  }: Inherited & { readonly host: string; readonly port: number },
  { channel, user, mayAccept }: Child,
): Promise<boolean> {
  const sayReady = (): void =>
    channel.send(EdgeFrame.Listening, 0, Buffer.from(JSON.stringify({ address, port })));
  if (isWaiting) {
    sayReady();
    await mayAccept;
  }
  try {
    await listener.listen(descriptors[0]!);
  } catch (error) {
    const { code = 'UNKNOWN', message } = error as NodeJS.ErrnoException;
    channel.send(EdgeFrame.ListenFailed, 0, Buffer.from(JSON.stringify({ code, message })));
    channel.end();
    return false;
  }
  // In the same turn of the event loop as `listen`: nothing of a stranger has been read yet.
  dropPrivileges(user);
  dropPermissions(['net', 'fs.read']);
  listener.open();
  if (!isWaiting) sayReady();
  return true;
}
