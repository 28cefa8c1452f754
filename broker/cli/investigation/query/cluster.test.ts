import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const cli = await CommandLine.start();
/** Has another CA, so `cli` cannot read it. */
const untrusted = await CommandLine.start();
const peer = await cli.startPeer();
afterAll(() => Promise.all([cli.stop(), peer.stop(), untrusted.stop()]));
const operator = JSON.parse(readFileSync(cli.path('.lastmile/client/operator.json'), 'utf8'));

function run(line: string, { otherOrigins = [], otherAddresses = [] } = {}) {
  const controls = [cli.broker.target, ...otherAddresses];
  writeFileSync(cli.path('.lastmile/client/all.json'), JSON.stringify({ ...operator, controls }));
  cli.answers('Query', { origin: 'example.org/one', otherOrigins });
  cli.answers('ListFindings', { origin: 'example.org/one', otherOrigins, state: 'running' });
  return cli.run([...line.split(' '), '--as', 'all']);
}

it.each([
  ['audit query', 'err'],
  ['findings list', 'out'],
])('`%s` exits 5 and names a broker that it did not read', async (line, stream) => {
  expect(await run(line)).toMatchObject({ code: 0 });
  expect(await run(line, { otherOrigins: ['example.org/two'] })).toMatchObject({
    code: 5,
    [stream]: expect.stringContaining('example.org/two is missing'),
  });
  const { target } = untrusted.broker;
  expect(await run(line, { otherAddresses: [target] })).toMatchObject({
    code: 5,
    [stream]: expect.stringContaining(target),
  });
});

it("`policy explain` does not guess which broker's entry is meant", async () => {
  const cluster = { otherOrigins: ['example.org/two'] };
  expect((await run('policy explain --entry 1', cluster)).err).toContain('each broker has its own entry');
  expect((await run('policy explain --entry 1@example.org/two', cluster)).err).toContain('was not read');
});

describe('a member that the client profile does not list', () => {
  const TWO = 'example.org/two';

  function query(address: string, origin: string, ...options: string[]) {
    const controls = [cli.broker.target];
    writeFileSync(cli.path('.lastmile/client/seed.json'), JSON.stringify({ ...operator, controls }));
    const otherAddresses = [{ origin: TWO, address }];
    cli.answers('Query', { origin: 'example.org/one', otherOrigins: [TWO], otherAddresses });
    const asked = vi.fn(() => ({ origin, otherOrigins: ['example.org/one'] }));
    peer.answers.set('Query', asked);
    return { asked, outcome: cli.run(['audit', 'query', '--as', 'seed', ...options]) };
  }

  it('is read at the address that it announces', async () => {
    const { asked, outcome } = query(peer.target, TWO);
    expect(await outcome).toMatchObject({ code: 0 });
    expect(asked.mock.calls.length).toBeGreaterThan(1);
  });

  it('is missing if that address leads to another origin', async () => {
    expect(await query(peer.target, 'example.org/three').outcome).toMatchObject({
      code: 5,
      err: expect.stringMatching(/two is missing.*responds as example.org\/three/s),
    });
  });

  it("is missing if the server at that address lacks the broker's identity", async () => {
    untrusted.answers('Query', { origin: TWO });
    expect(await query(untrusted.broker.target, TWO).outcome).toMatchObject({
      code: 5,
      err: expect.stringContaining(`${TWO} is missing`),
    });
  });

  it.each([
    ['--control', cli.broker.target],
    ['--as', 'operator'],
  ])('is not contacted with %s, which selects one broker', async (...options) => {
    const { asked, outcome } = query(peer.target, TWO, ...options);
    await outcome;
    expect(asked).not.toHaveBeenCalled();
  });
});
