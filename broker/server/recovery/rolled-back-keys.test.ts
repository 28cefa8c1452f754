import { expect, it, onTestFinished } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { settingsOf } from '../../keys/key-catalog.ts';
import { KeyLifecycle } from '../../keys/lifecycle/key-lifecycle.ts';
import { isRolledBack, KeyRows } from '../../state/tables/key-rows.ts';
import { StateDifferences } from './differences.ts';
import { KeySettingsReplay } from './keys.ts';

const key = 'app/sign';
const time = '2026-01-01T00:00:00.000Z';

it.each(['suspended', 'deactivated'])(
  'an old state does not leave a version rolled back if the audit log has it %s',
  async (state) => {
    const fixture = new KeyUseFixture();
    onTestFinished(() => fixture.close());
    await fixture.create(key, 'ES256');
    const rows = new KeyRows(fixture.store);
    const settings = rows.settings(key, 1);
    rows.putSettings({ ...settings, state: 'deactivated' }, { stateSince: time, stateMark: 'rolled-back' });
    expect(rows.all(key).map(isRolledBack)).toEqual([true]);

    const replay = new KeySettingsReplay(rows);
    replay.replayEntry({
      kind: 'method',
      key,
      leaf: 1,
      time,
      decision: 'allow',
      performed: 'yes',
      detail: { settings: { ...settings, state } },
    });
    replay.settle(new StateDifferences());
    expect(rows.all(key)).toMatchObject([{ state }]);
    expect(rows.all(key).map(isRolledBack)).toEqual([false]);
  },
);

it.each(
  ['active', 'suspended', 'deactivated'].flatMap((stale) => [
    [stale, 'made'],
    [stale, 'begun'],
  ]),
)(
  'a state that has a version %s learns of its suspension as a deactivated one (%s), and resumes it as deactivated',
  async (stale, stage) => {
    const fixture = new KeyUseFixture();
    onTestFinished(() => fixture.close());
    await fixture.create(key, 'ES256');
    const lifecycle = new KeyLifecycle(fixture.catalog, fixture.keys);
    await lifecycle.change('deactivate', key, 1);
    const settings = settingsOf(await lifecycle.change('suspend', key, 1));
    const rows = new KeyRows(fixture.store);
    rows.putSettings({ ...rows.settings(key, 1), state: stale }, time);

    const replay = new KeySettingsReplay(rows);
    const outcome =
      stage === 'made'
        ? { performed: 'yes', detail: { settings } }
        : { detail: { stage, version: 1, state: 'suspended', deactivated: true } };
    replay.replayEntry({ kind: 'method', key, leaf: 1, time, decision: 'allow', ...outcome });
    replay.settle(new StateDifferences());
    await fixture.catalog.reload();
    expect(fixture.catalog.find(key, 1)?.state).toBe('suspended');
    expect((await lifecycle.change('resume', key, 1)).state).toBe('deactivated');
  },
);
