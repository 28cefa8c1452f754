import { expect, it, onTestFinished } from 'vitest';
import { KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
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
