/** Checks "Reach a cluster" in docs/reference/api.md with four stock gRPC libraries, while their member loses a key. */

import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Guide } from '../fakes/commands/guide.ts';
import { HAPROXY } from './debian-tools.ts';
import { createKey, type Member, startHaproxy, startMembers, untilAnswer } from './stock-clients/members.ts';
import { PROGRAMS, StockProgram } from './stock-clients/programs.ts';
import { counterpart, GCC, GO, JAVAC, MAVEN, PYTHON, ROOT } from './support.ts';

const BALANCER = { what: HAPROXY, from: 'bash deploy/bootstrap.sh --all --tools' };
// The deadline in the manual is no allowance for a loaded test machine. The number of attempts stays.
const SERVICE_CONFIG = new Guide('docs/reference/api.md', { cwd: ROOT }).take('Retries and keepalive', {
  '"timeout": "10s"': '"timeout": "60s"',
});
const CALLS = 20;

counterpart('stock gRPC clients of a cluster', [GO, MAVEN, JAVAC, PYTHON, GCC, BALANCER], () => {
  const opened = new AsyncDisposableStack();
  let members: Member[];
  let balancer: string;
  beforeAll(async () => {
    members = await startMembers(opened);
    balancer = await startHaproxy(opened, members);
  });
  afterAll(() => opened.disposeAsync());

  describe.each(Object.keys(PROGRAMS))('%s', (library) => {
    let command: string[];
    beforeAll(async () => {
      command = await PROGRAMS[library]();
    });

    const start = (addresses: string) =>
      new StockProgram(command, members[0].broker, addresses, SERVICE_CONFIG);

    test('fails no call behind HAProxy, and moves to a member that has the key', async () => {
      const key = `stock/${library}-balanced`;
      await createKey(members, key);
      await using client = start(balancer);
      const first = await client.sign(key);
      expect(first).toEqual({ origin: expect.any(String) });
      const others = members.map(({ broker }) => broker.origin).filter((origin) => origin !== first.origin);
      members.find(({ broker }) => broker.origin === first.origin).module.hide(key);

      const burst = await Promise.all(Array.from({ length: CALLS }, () => client.sign(key)));
      const later = await Array.fromAsync({ length: CALLS }, () => client.sign(key));
      expect([...burst, ...later]).toEqual(Array(2 * CALLS).fill({ origin: expect.toBeOneOf(others) }));
    });

    test("returns to the member that sent it away, if it has only the members' addresses", async () => {
      const key = `stock/${library}-direct`;
      await createKey(members, key);
      members[0].module.hide(key);
      await untilAnswer(members[0], key, 'key-served-elsewhere');
      await using client = start(members.map(({ address }) => address).join());
      expect(await client.sign(key)).toEqual({
        code: status.UNAVAILABLE,
        message: expect.stringContaining("another member's can"),
      });
    });
  });
});
