import { mkdirSync, mkdtempDisposableSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { commandsOf, expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { UpgradeControl } from './control.ts';

it('reports that a restart would run another build or Node, until the link points back', async () => {
  using root = mkdtempDisposableSync(join(tmpdir(), 'lastmile-builds-'));
  const at = (path: string) => join(root.path, path);
  for (const file of ['old/broker/main.js', 'new/broker/main.js', 'new/runtime/bin/node']) {
    mkdirSync(at(`${file}/..`), { recursive: true });
    writeFileSync(at(file), '');
  }
  const control = new UpgradeControl({
    installed: at('link/broker/main.js'),
    program: at('old/broker/main.js'),
  });
  expect(commandsOf(await expectAlarm('installed-build-differs', control.alarms()))).toEqual([]);
  symlinkSync('new', at('link'));
  await expectAlarm('installed-node-differs', control.alarms());
  await expectRemedy(
    'installed-build-differs',
    () => control.alarms(),
    () => {
      rmSync(at('link'));
      symlinkSync('old', at('link'));
    },
  );
});
