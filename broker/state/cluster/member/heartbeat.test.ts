import { expect, it } from 'vitest';
import { HeartbeatSender } from './heartbeat.ts';

it("tells its previous run's heartbeat, which a failover brings back, from that of a duplicate broker", async () => {
  const statements = {
    origin: 'a',
    sign: () => ({ signature: Buffer.from('this run') }),
    read: (_kind, _cluster, signed) => signed,
  };
  const sender = new HeartbeatSender(statements, 5);
  await sender.beat({ beat: async () => undefined }, {}, false);
  const readBack = (beat) =>
    sender.readBack('c', { heartbeats: [{ origin: 'a', run: 'another', beat, signature: Buffer.of() }] });
  expect([5, 5, 6].map(readBack)).toEqual(['lost', undefined, 'twin']);
});
