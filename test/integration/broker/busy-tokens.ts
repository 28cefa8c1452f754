import type { Client } from '@grpc/grpc-js';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { type RawAnswer, rawCall, status } from '../../fakes/instance/instance-clients.ts';

/** More than the tokens can run at once, and fewer than one connection may have open. */
const FILLING = 150;

export interface BusyTokens {
  /** Resolves once every earlier request from the same client is queued. */
  arrived(): Promise<void>;
  /** Resumes the tokens. Resolves to the results of the filler requests. */
  release(): Promise<readonly RawAnswer[]>;
}

/**
 * Stops and saturates every token worker. New requests queue in the broker until `release`, which leaves time to
 * cancel, freeze or reconfigure.
 */
export async function busyTokens(admin: ControlClient, client: Client): Promise<BusyTokens> {
  const workers = (await status(admin)).processes.filter(({ role }) => role.startsWith('token worker'));
  for (const { pid } of workers) process.kill(pid, 'SIGSTOP');
  const arrived = async (): Promise<void> => {
    const { code, details } = await rawCall(client, '/lastmile.v1.KeyUse/ListKeys', Buffer.alloc(0));
    if (code !== 0) throw new Error(`ListKeys: ${details}`);
  };
  const { encode } = codec<object, object>('lastmile.v1.SignRequest');
  const filling = Promise.all(
    Array.from({ length: FILLING }, (_, i) =>
      rawCall(
        client,
        '/lastmile.v1.KeyUse/Sign',
        encode({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(`filling ${i}`) }),
        20_000,
      ),
    ),
  );
  const release = (): Promise<readonly RawAnswer[]> => {
    for (const { pid } of workers) process.kill(pid, 'SIGCONT');
    return filling;
  };
  try {
    await arrived();
    const { tokens } = await status(admin);
    const inFlight = tokens.reduce((sum, token) => sum + token.inFlight, 0);
    if (inFlight === 0 || inFlight >= FILLING) throw new Error(`${inFlight} operations are with the tokens`);
  } catch (error) {
    await release();
    throw error;
  }
  return { arrived, release };
}
