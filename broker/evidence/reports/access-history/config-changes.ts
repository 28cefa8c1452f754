/** Says what a change of lastmile.yaml changed, and who announced it. */

import { AnnouncedEdits, type EditNote } from '../../../audit/entry/announced-edits.ts';
import { CONFIG_EDIT_ENTRY } from '../../../audit/entry/policy-author.ts';
import { type Change, entriesOf, type Logs, listOf } from '../log-records.ts';

/** The `detail` of a runtime manifest. */
export type Facts = Readonly<Record<string, unknown>>;

const CUT = /… \(\d+ more characters\)$/;
const RESTARTED = 'lastmile.yaml changed across a restart';

/** Replays one log's announcements, as the broker does for policies. Returns a note for each manifest's leaf index. */
export async function announcedConfigurations(
  named: Logs[number],
  manifests: readonly Change[],
): Promise<Map<number, EditNote>> {
  const notes = new Map<number, EditNote>();
  const announced = await entriesOf([named], CONFIG_EDIT_ENTRY);
  if (announced.length === 0) return notes;
  const edits = new AnnouncedEdits();
  let active: string | undefined;
  for (const entry of [...announced, ...manifests].sort((one, other) => one.leaf - other.leaf)) {
    const { leaf, detail } = entry;
    if ('subject' in entry) {
      const hashes = { before: String(detail['before']), after: String(detail['after']) };
      edits.add({ ...hashes, by: entry.subject, withdrawn: detail['withdrawn'] === true, leaf });
      continue;
    }
    const next = `sha256:${detail['configuration']}`;
    if (active !== undefined && active !== next) {
      const note = edits.noteFor(active, next);
      edits.close(note);
      notes.set(leaf, note);
    }
    active = next;
  }
  return notes;
}

/** @param reload the `configure` entry, or undefined if the change was applied by a restart */
export function settingLines(before: Facts, after: Facts, reload: Change | undefined): string[] {
  if (before['configuration'] === after['configuration']) return [];
  if (reload === undefined) return [RESTARTED, ...manifestLines(before, after)];
  const changes = String(reload.detail['changes'] ?? '');
  const lines = changes === '' ? [] : changes.split('; ');
  if (!CUT.test(changes)) return lines;
  // The last line can end within a name.
  const whole = new Set([...lines.slice(0, -1), ...manifestLines(before, after)]);
  return ['incomplete: the audit entry omits some of the changed settings', ...whole];
}

function manifestLines(before: Facts, after: Facts): string[] {
  return [...administratorLines(before, after), ...securityLines(before, after)];
}

function administratorLines(before: Facts, after: Facts): string[] {
  if (!before['administrators'] || !after['administrators']) {
    return ['incomplete: the log does not record whether the administrators changed'];
  }
  const old = new Set(listOf(before['administrators']));
  const next = new Set(listOf(after['administrators']));
  const added = [...next.difference(old)].map((id) => `+${id}`);
  const removed = [...old.difference(next)].map((id) => `-${id}`);
  const words = [...added, ...removed];
  return words.length === 0 ? [] : [`administrators: ${words.join(' ')}`];
}

function securityLines(before: Facts, after: Facts): string[] {
  if (!before['security'] || !after['security']) {
    return ['incomplete: the log does not record which security settings changed'];
  }
  const old = new Map(Object.entries(before['security']));
  const next = new Map(Object.entries(after['security']));
  return [...new Set([...old.keys(), ...next.keys()])]
    .filter((key) => old.get(key) !== next.get(key))
    .map((key) => `${key}: ${old.get(key) ?? '(default)'} -> ${next.get(key) ?? '(default)'}`);
}
