/** The current broker binds the key versions of an earlier release to their public keys in the audit log. */

import { hash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { everyObject, KeyCatalog } from '../../../broker/keys/key-catalog.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { serveInstance } from '../../fakes/instance/instance.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { bundled } from '../../fakes/runner/run-cache.ts';
import { lastmileIn } from './audit-checks.ts';
import { type StoredInstance, unpackInstance } from './stored-instance.ts';

const program = await bundled('test/integration/old-instances/hour-later-lastmile');
const EVENTUALLY = { timeout: 60_000, interval: 500 };

async function publicKeysIn({ directory }: StoredInstance): Promise<string[]> {
  const store = new StateStore(join(directory, 'state/state.db'), 'as it is');
  try {
    return (await KeyCatalog.open(portOf(KeyRows, store))).all().flatMap((version) =>
      everyObject(version)
        .filter(({ publicKey }) => publicKey.length > 0)
        .map(
          ({ tokenSerial, publicKey }) => `${version.id} ${tokenSerial} ${hash('sha256', publicKey, 'hex')}`,
        ),
    );
  } finally {
    store.close();
  }
}

async function boundIn(stored: StoredInstance, operation: string): Promise<string[]> {
  const line = `audit query --kind key-proof --operation ${operation} --decision allow --limit 1000 --as auditor`;
  const { entries } = await lastmileIn(stored, line);
  return entries
    .map(({ entry }) => entry)
    .filter(({ detail }) => detail.publicKeySha256 !== undefined)
    .map(({ key, version, detail }) => `${key}#${version} ${detail.token} ${detail.publicKeySha256}`);
}

it('binds every public key of release 0.7.0, and records those on an unreachable token only once', async () => {
  const stored = await unpackInstance('d82c93cc');
  onTestFinished(() => rmSync(stored.parent, { recursive: true, force: true }));
  const expected = (await publicKeysIn(stored)).sort();
  await editYaml(stored, (yaml) => yaml.setIn(['tokens', 1, 'environment', 'SOFTHSM2_CONF'], 'absent.conf'));

  let broker = await serveInstance({ ...stored, program });
  onTestFinished(() => broker.end());
  const recorded = () => boundIn(stored, 'record-public-key');
  const bound = async () => [...new Set([...(await boundIn(stored, 'prove')), ...(await recorded())])].sort();
  await expect.poll(bound, EVENTUALLY).toEqual(expect.arrayContaining(expected));
  const first = await recorded();
  const tested = await boundIn(stored, 'prove');
  expect(first.length).toBeGreaterThan(0);
  expect(first.toSorted()).toEqual(expected.filter((one) => !tested.includes(one)));

  await broker.end();
  broker = await serveInstance({ ...stored, program });
  const testedAgain = async () => (await boundIn(stored, 'prove')).slice(0, -tested.length);
  const stillTested = expected.filter((one) => tested.includes(one));
  await expect.poll(testedAgain, EVENTUALLY).toEqual(expect.arrayContaining(stillTested));
  expect(await recorded()).toEqual(first);
}, 180_000);
