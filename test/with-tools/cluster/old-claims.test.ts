/** The current broker obeys the object claims of each release. test/integration/old-instances has the fixtures. */

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ObjectClaims } from '../../../broker/keys/object-claims.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';
import { serveInstance } from '../../fakes/instance/instance.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { ALWAYS, FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { lastmileIn } from '../../integration/old-instances/audit-checks.ts';
import { INTERRUPTED_KEY } from '../../integration/old-instances/dossiers-and-claims.ts';
import { unpackInstance, WITH_DOSSIERS } from '../../integration/old-instances/stored-instance.ts';

const EVENTUALLY = { timeout: 90_000, interval: 500 };

describe.each(WITH_DOSSIERS)('the object claims of release %s', { timeout: 180_000 }, (commit) => {
  async function unpack() {
    const stored = await unpackInstance(`${commit}-claims`);
    onTestFinished(() => rm(stored.parent, { recursive: true }));
    return stored;
  }

  it('still name the same objects', async () => {
    const { directory, made } = await unpack();
    const store = new StateStore(join(directory, 'state/state.db'));
    onTestFinished(() => store.close());
    const claims = new ObjectClaims(store, undefined);
    expect([claims.purposeOf(made.imported), claims.purposeOf(made.leftover)]).toEqual(['import', 'removal']);
  });

  it('stop the import of a leftover, and let the broker delete it despite an earlier loss of records', async () => {
    await using cleanup = new AsyncDisposableStack();
    const stored = await unpack();
    const postgres = cleanup.use(await Postgres.start());
    await postgres.restore(join(stored.parent, 'journal.dump'));
    const front = cleanup.adopt(new FaultyCryptoki(MODULE), (one) => one.remove());
    front.fail('C_DestroyObject', 'CKR_ACTION_PROHIBITED', ALWAYS);
    await editYaml(stored, (yaml) => {
      yaml.setIn(['cluster', 'database', 'hosts'], [`127.0.0.1:${postgres.primary.port}`]);
      for (const listener of ['workloads', 'control']) yaml.setIn(['listen', listener], '127.0.0.1:0');
      yaml.setIn(['tokens', 0, 'module'], front.module);
      yaml.setIn(['tokens', 0, 'directory'], 'tokens/a');
      for (const [name, value] of Object.entries(front.environment))
        yaml.setIn(['tokens', 0, 'environment', name], value);
    });
    cleanup.adopt(await serveInstance(stored), async (broker) => void (await broker.end()));

    const adopt = `keys import late/mac --purpose mac --algorithm HS256 --token a --cka-id ${stored.made.leftover.ckaId} --as operator`;
    await expect
      .poll(() => lastmile(stored, adopt.split(' ')), EVENTUALLY)
      .toMatchObject({ code: 1, err: expect.stringContaining('marked for deletion') });

    front.heal();
    const query =
      'audit query --operation remove-unfinished --performed yes --also ./broker-2/audit --as auditor';
    await expect
      .poll(async () => (await lastmileIn(stored, query)).entries, EVENTUALLY)
      .toMatchObject([{ entry: { key: INTERRUPTED_KEY, detail: { ckaId: stored.made.leftover.ckaId } } }]);
  });
});
