/** Checks alarm records, in a broker's own form or as `status --json` prints them. */

import { readFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { AlarmId } from '../../../broker/common/alarms/kinds/table.ts';
import { settingAt } from '../../../broker/server/config/setting-tree.ts';
import { words } from '../commands/shell-words.ts';

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');

export function anchorsOf(path: string, level = '#+'): string[] {
  return [...read(path).matchAll(new RegExp(`^${level} (.*)$`, 'gm'))].map(([, heading]) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}

export async function expectUsableStep({ command, setting, untilMs, page }): Promise<void> {
  expect([command, setting, untilMs, page].filter(Boolean)).toHaveLength(1);
  if (command) {
    const { parse } = await import('../../conformance/lastmile-program.ts');
    expect(await parse(command), command).toBeTypeOf('string');
  }
  if (setting && !setting.startsWith('policy:')) expect(settingAt(setting), setting).toBeDefined();
  if (page) {
    const [path, anchor] = page.split('#');
    const anchors = anchorsOf(path);
    if (anchor !== undefined) expect(anchors, page).toContain(anchor);
  }
}

/**
 * Returns the first alarm with this ID. Its commands must parse, and its settings and pages must exist.
 * Give the ID as a literal: test/conformance/alarms.test.ts looks for one call for each ID.
 */
export async function expectAlarm(id: AlarmId, alarms) {
  expect(alarms.map((one) => one.id)).toContain(id);
  const found = alarms.filter((one) => one.id === id);
  for (const { remedy } of found) {
    expect(remedy).not.toEqual([]);
    for (const step of remedy) await expectUsableStep(step);
  }
  return found[0];
}

/** Like `expectAlarm`, and the alarm must be gone once `follow` has done what its remedy says. */
export async function expectRemedy(id: AlarmId, readAlarms, follow): Promise<void> {
  await follow(await expectAlarm(id, await readAlarms()));
  expect((await readAlarms()).map((one) => one.id)).not.toContain(id);
}

/** Returns the arguments of each command of an alarm's remedy, with a reason filled in. */
export function commandsOf({ remedy }): string[][] {
  return remedy
    .filter(({ command }) => command)
    .map(({ command }) => [...words(command)].slice(1).map((word) => (word === '…' ? 'advised' : word)));
}
