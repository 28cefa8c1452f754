import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectRemedy } from '../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../common/alarms/alarm.ts';
import { KeyRows } from '../state/tables/key-rows.ts';
import { KeyAdministration } from './key-administration.ts';
import { UnfinishedObjects } from './unfinished-objects.ts';
import { UnknownVersions } from './unknown/unknown-versions.ts';

const KEY = 'app/k';
let fixture: KeyUseFixture;
let directory: string;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-unfinished-'));
  fixture = new KeyUseFixture();
  await fixture.create(KEY, 'ES256');
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
  rmSync(directory, { recursive: true });
});

async function start(isCluster = false): Promise<KeyAdministration> {
  const { catalog, keys, encryptions, log: audit } = fixture;
  const claims = isCluster ? { claimForRemoval: async () => true, losses: () => '' } : undefined;
  const unfinished = new UnfinishedObjects({ directory, catalog, keys, audit, claims });
  const started = new KeyAdministration(
    catalog,
    keys,
    encryptions,
    'lastmile/log',
    undefined,
    undefined,
    unfinished,
  );
  await started.removeLeftovers();
  return started;
}

/** Prepares version 2 and hangs forever, like a killed process, just before or after the catalog records it. */
async function killWhilePreparing(when: 'before' | 'after'): Promise<void> {
  const add = fixture.catalog.add.bind(fixture.catalog);
  const killed = Promise.withResolvers<void>();
  vi.spyOn(fixture.catalog, 'add').mockImplementationOnce(async (version) => {
    if (when === 'after') await add(version);
    killed.resolve();
    await new Promise(() => undefined);
  });
  void (await start()).prepareNext(KEY, []);
  await killed.promise;
}
const objects = () => fixture.tokens.map((token) => token.objects.length);

it('a restarted broker deletes the token objects left by an interrupted key creation, and audits their deletion', async () => {
  await killWhilePreparing('before');
  expect(objects()).toEqual([2, 2]);
  const started = await start();
  expect([objects(), warningsOf(started.alarms()), readdirSync(directory)]).toEqual([[1, 1], [], []]);
  expect(fixture.log.of('token').filter(({ performed }) => performed === 'yes')).toHaveLength(2);
  await started.prepareNext(KEY, []);
  expect([objects(), readdirSync(directory)]).toEqual([[2, 2], []]);
});

it("keeps a new key's token objects if the broker was killed just after storing the key in the catalog", async () => {
  await killWhilePreparing('after');
  await start();
  expect([objects(), readdirSync(directory)]).toEqual([[2, 2], []]);
});

it('warns of a key object that a crash left on an offline token, and deletes it when the token is back online', async () => {
  await killWhilePreparing('before');
  fixture.token.setState('down');
  const started = await start();
  expect([objects(), warningsOf(started.alarms())]).toEqual([[2, 1], [expect.stringContaining('app/k#2')]]);
  await expectRemedy(
    'leftover-not-removed',
    () => started.alarms(),
    async () => {
      fixture.token.setState('ready');
      await started.removeLeftovers();
    },
  );
  expect([objects(), warningsOf(started.alarms())]).toEqual([[1, 1], []]);
});

it('warns about, but keeps, the token objects of a key version that is in the audit log but missing from the state database', async () => {
  await killWhilePreparing('before');
  new KeyRows(fixture.store).putLostVersion(KEY, 2);
  expect(warningsOf((await start()).alarms())).toHaveLength(2);
  expect(objects()).toEqual([2, 2]);
});

it('in a cluster, warns about but keeps the token objects that a crash left, because another broker may have used them', async () => {
  await killWhilePreparing('before');
  const started = await start(true);
  expect([objects(), warningsOf(started.alarms()).length]).toEqual([[2, 2], 2]);
  await started.prepareNext(KEY, []);
  await started.removeLeftovers();
  expect([objects(), warningsOf(started.alarms()).length]).toEqual([[3, 3], 2]);
  await expectRemedy(
    'leftover-may-be-used',
    () => started.alarms(),
    async ({ about: [, ckaId] }) => {
      for (const token of fixture.tokens) await token.administration.destroy({ ckaId, kind: 'private' });
      await started.removeLeftovers();
    },
  );
  expect([objects(), warningsOf(started.alarms())]).toEqual([[2, 2], []]);
});

it("does not take an earlier leftover with the same short CKA_ID for a later creation's object", async () => {
  const { catalog, keys, log: audit, token } = fixture;
  const claims = { losses: () => 'none' };
  const unfinished = new UnfinishedObjects({ directory, catalog, keys, audit, claims });
  const [earlier, later] = ['k#2~1', 'k#2~2'].map((label) => ({ ckaId: '01', label, spec: { type: 'aes' } }));
  for (const object of [earlier, later]) await unfinished.begin('k', 2, object, [token]);
  const listed = () => JSON.parse(readFileSync(join(directory, 'unfinished-objects.json'), 'utf8'));
  await unfinished.abandon(later);
  expect(listed().map(({ lossesAtFailure }) => lossesAtFailure)).toEqual([undefined, 'none']);
  await unfinished.end(later);
  expect(listed()).toMatchObject([{ label: earlier.label }]);
});

it('is silent about a leftover object on a device that no token has, and deletes it if the device returns', async () => {
  await killWhilePreparing('before');
  const { serial } = fixture.token.info;
  fixture.token.knownSerial = 'successor';
  const started = await start();
  expect([objects(), warningsOf(started.alarms())]).toEqual([[2, 1], []]);
  fixture.token.knownSerial = serial;
  await started.removeLeftovers();
  expect([objects(), readdirSync(directory)]).toEqual([[1, 1], []]);
});

it("does not hide a clone's copy of a leftover object from the search for unknown versions", async () => {
  await killWhilePreparing('before');
  const ckaId = fixture.token.objects[1]!;
  const { catalog, keys, log: audit } = fixture;
  const unfinished = new UnfinishedObjects({ directory, catalog, keys, audit });
  fixture.token.setState('down');
  await unfinished.sweep();
  expect(unfinished.has(ckaId, 2)).toBe(true);
  fixture.token.knownSerial = 'clone';
  expect(unfinished.has(ckaId, 2)).toBe(false);
});

it('does not take an object for an unknown version if it was deleted while a listing was on its way', async () => {
  await killWhilePreparing('before');
  const { catalog, keys, log: audit, token } = fixture;
  const unfinished = new UnfinishedObjects({ directory, catalog, keys, audit });
  const list = token.administration.list.bind(token.administration);
  vi.spyOn(fixture.tokens[1].administration, 'list').mockResolvedValue({ objects: [], cursor: '' });
  vi.spyOn(token.administration, 'list').mockImplementationOnce(async (cursor) => {
    const page = await list(cursor);
    await unfinished.sweep();
    return page;
  });
  using unknown = new UnknownVersions({ catalog, keys, unfinished });
  await unknown.search([]);
  expect([objects(), [...unknown.alerts()], await unknown.holdsSchedule(KEY)]).toEqual([[1, 1], [], false]);
  expect(unknown.freeNumber(KEY, 2)).toBe(2);
});

it('knows that it deleted an object only for the device and the CKA_ID that it had', async () => {
  await killWhilePreparing('before');
  const { catalog, keys, log: audit, token } = fixture;
  const object = { serial: token.info.serial, ckaId: token.objects[1], label: `${KEY}#2` };
  const unfinished = new UnfinishedObjects({ directory, catalog, keys, audit });
  await unfinished.sweep();
  const changes = [{}, { serial: 'clone' }, { ckaId: token.objects[0] }];
  expect(changes.map((change) => unfinished.hasDeleted({ ...object, ...change }))).toEqual([
    true,
    false,
    false,
  ]);
});

it('reports a damaged list of unfinished objects until it is deleted', async () => {
  writeFileSync(join(directory, 'unfinished-objects.json'), '[{');
  const started = await start();
  await expectRemedy(
    'leftover-list-unusable',
    () => started.alarms(),
    async ({ about: [file] }) => {
      rmSync(file);
      await started.removeLeftovers();
    },
  );
});
