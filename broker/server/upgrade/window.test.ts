import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { releaseAway } from '../../../test/fakes/instance/versions.ts';
import { takeOver } from '../new-broker.ts';
import { UpgradeControl } from './control.ts';
import { Peer } from './link.ts';
import { offeredFeatures } from './rollback.ts';

const ADVICE = 'go through each release in turn, or stop every broker first';

describe.each(['installed', 'previous'] as const)('a live change to the %s build', (by) => {
  async function replaceWith(manifest: string | undefined) {
    using build = mkdtempDisposableSync(join(tmpdir(), 'lastmile-window-'));
    const program = join(build.path, 'broker/main.js');
    mkdirSync(join(build.path, 'broker'));
    writeFileSync(program, '');
    if (manifest !== undefined) writeFileSync(join(build.path, 'package.json'), manifest);
    const control = new UpgradeControl({ installed: program, program: 'own', log: () => undefined });
    control.markAsNewBroker({ id: '1', program: 'own', previous: program, features: offeredFeatures() }, '');
    await control.conclude({ append: async () => undefined }, '');
    control.storedData = {};
    return await control.replace(by);
  }

  it.each([-1, 0, 1])('starts if that is %i releases away', async (distance) => {
    const manifest = JSON.stringify({ version: releaseAway(distance) });
    expect((await replaceWith(manifest)).program).toMatch(/broker\/main\.js$/);
  });

  it.each([
    [JSON.stringify({ version: releaseAway(-2) }), `is release ${releaseAway(-2)}, which is not adjacent`],
    [JSON.stringify({ version: releaseAway(2) }), `is release ${releaseAway(2)}, which is not adjacent`],
    ['{}', 'missing or unreadable'],
    ['{"version":', 'missing or unreadable'],
    [undefined, 'missing or unreadable'],
  ])('is refused if its package.json is %s', async (manifest, problem) => {
    const refusal = await replaceWith(manifest).catch((error) => error);
    expect(refusal).toMatchObject({ reason: 'CONFLICT', message: expect.stringContaining(problem) });
    expect(refusal.message).toContain(ADVICE);
  });
});

describe('the new broker', () => {
  const ACCEPTED = 'went on to the next step';

  /** The old broker answers a query with these entries, or exits if there are none. */
  function offered(offer: object, entries?: object[]): Promise<unknown> {
    const peer = new Peer(({ body }) => {
      const answer = { type: 'peer', name: 'answer', body: { id: body.id, value: entries } };
      peer.receive(entries === undefined ? { type: 'peer-gone', how: 'SIGKILL' } : answer);
    });
    const control = { markAsNewBroker: () => expect.fail(ACCEPTED) };
    return takeOver({}, { logDirectory: '/nowhere', ...offer }, { link: { peer }, control });
  }
  const manifestOf = (version) => [{ entry: { detail: { version } } }];

  it('accepts an offer from an adjacent release, which names itself in the offer or in its log', async () => {
    await expect(offered({ version: releaseAway(1) })).rejects.toThrow(ACCEPTED);
    await expect(offered({}, manifestOf(releaseAway(-1)))).rejects.toThrow(ACCEPTED);
  });

  it.each([
    ['from two releases ahead', { version: releaseAway(2) }, undefined],
    ['from two releases behind', {}, manifestOf(releaseAway(-2))],
    ['from a broker whose log has no version', {}, manifestOf(undefined)],
    ['from a broker whose log has no runtime manifest', {}, []],
    ['from a broker that exits before it names its version', {}, undefined],
  ])('refuses an offer %s', async (_, offer, entries) => {
    await expect(offered(offer, entries)).rejects.toThrow(ADVICE);
  });
});
