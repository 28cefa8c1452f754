/** A PIN command's name omits its arguments. Records under the legacy name, which included them, still apply. */

import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { Entry } from '../../../broker/audit/entry/entry-format.ts';
import { pinStatusFile, readPinStatus } from '../../../broker/keys/tokens/workers/pin-status-file.ts';
import { StateDifferences } from '../../../broker/server/recovery/differences.ts';
import { PinReplay } from '../../../broker/server/recovery/pins.ts';
import { LoginReplay } from '../../../broker/server/recovery/tokens.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { PinRows } from '../../../broker/state/tables/pin-rows.ts';
import { TokenRows } from '../../../broker/state/tables/token-rows.ts';
import { pinName } from '../../../hsm-adapters/supervisor/pin-source.ts';
import { ledgerIn } from '../../fakes/cluster/stores.ts';

const argv = ['/usr/bin/vault', '--token', 'hunter2'];
const [EARLIER, NAME] = [`command:${JSON.stringify(argv)}`, pinName({ kind: 'command', argv })];
const ROW = {
  serial: 'cafe',
  number: 1,
  isHeld: false,
  step: 'done',
  old: EARLIER,
  next: EARLIER,
  written: '',
} as const;
const RENAMED = { ...ROW, old: NAME, next: NAME };

it("identifies a command that supplies the PIN by a name that does not reveal the command's arguments", () => {
  expect(NAME).toMatch(/^command:\/usr\/bin\/vault#[0-9a-f]{16}$/);
});

it('migrates stored PIN records from the old format, which identified a PIN-supplying command by its full command line', async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-state-'));
  const file = join(directory.path, 'state.db');
  const store = new StateStore(file);
  const logins = new TokenRows(store);
  logins.putLogin('cafe', EARLIER, 'rejected', 3);
  // During an upgrade the old broker writes under both names.
  logins.putLogin('beef', EARLIER, 'rejected', 3);
  logins.putLogin('beef', NAME, 'accepted', 1);
  logins.putLogin('f00d', EARLIER, 'accepted', 3);
  logins.putLogin('f00d', NAME, 'rejected', 1);
  new PinRows(store).put(ROW);
  store.switchTo(file);
  for (const serial of ['cafe', 'beef', 'f00d']) {
    expect(logins.lastLogin(serial, NAME)).toEqual({ outcome: 'rejected', number: 3 });
    expect(logins.lastLogin(serial, EARLIER)).toBeUndefined();
  }
  writeFileSync(pinStatusFile(directory.path, 'cafe'), JSON.stringify(ROW));
  expect([...new PinRows(store).all(), await readPinStatus(directory.path, 'cafe')]).toEqual([
    RENAMED,
    RENAMED,
  ]);
  store.close();
});

it("rebuilds PIN records from old audit entries that contain a PIN-supplying command's arguments, without exposing them", async () => {
  const [store, differences] = [new StateStore(':memory:'), new StateDifferences()];
  const detail = { ...ROW, token: 'cafe', pin: EARLIER, attempt: 1 };
  for (const replay of [new LoginReplay(new TokenRows(store)), new PinReplay(new PinRows(store))]) {
    for (const operation of ['login-rejected', 'pin'])
      replay.replayEntry({ kind: 'token', operation, detail } as unknown as Entry);
    replay.settle(differences);
  }
  expect([await ledgerIn(store).lookup('cafe', NAME), new PinRows(store).all()]).toEqual([
    'rejected',
    [RENAMED],
  ]);
  expect(JSON.stringify(differences.detail())).not.toContain('hunter2');
});
