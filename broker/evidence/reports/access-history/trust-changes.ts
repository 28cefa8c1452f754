/** Describes what a runtime manifest changed in the trust files and lastmile.yaml, which also covers restarts. */

import type { EditNote } from '../../../audit/entry/announced-edits.ts';
import type { Change, Logs } from '../log-records.ts';
import { announcedConfigurations, type Facts, settingLines } from './config-changes.ts';
import { MANIFEST } from './deployments.ts';
import { administratorDifferences } from './differences.ts';
import type { AccessStep } from './steps.ts';

interface FileChange {
  readonly change: Change;
  readonly step: AccessStep;
  /** The operator's reload that applied it. `change` stands in for that entry. */
  readonly request: Change | undefined;
}

/**
 * @param steps all steps of the timeline, because an announcement counts only for the first manifest that matches it
 * @param others the changes since `since`, which include the reloads
 */
export async function fileChanges(
  logs: Logs,
  steps: readonly AccessStep[],
  since: string,
  others: readonly Change[],
): Promise<FileChange[]> {
  const found: FileChange[] = [];
  const reloads = others.filter(({ operation }) => operation === 'configure');
  const requests = others.filter(({ operation }) => operation === 'Admin.ReloadConfiguration');
  const manifests = steps.filter(({ cause }) => cause.kind === MANIFEST.kind);
  for (const named of logs) {
    const own = manifests.filter(({ cause }) => (cause.origin ?? named.origin) === named.origin);
    const recent = own.filter(({ cause }) => cause.time >= since);
    if (recent.length === 0) continue;
    const notes = await announcedConfigurations(
      named,
      own.map(({ cause }) => cause),
    );
    for (const step of recent) {
      const reload = reloads.find((one) => encloses(one, step.cause));
      const change = changeOf(step, reload, notes.get(step.cause.leaf));
      if (change === undefined) continue;
      const request = requests.find((one) => encloses(one, change) && one.by === reload?.by);
      const merged = request && { ...request, detail: { ...request.detail, ...change.detail } };
      found.push({ change: merged ?? change, step, request });
    }
  }
  return found;
}

/** A reload's manifest lies between its start entry and its outcome entry. */
function encloses(reload: Change, { origin, leaf }: Change): boolean {
  return reload.origin === origin && Number(reload.detail['begun']) < leaf && leaf < reload.leaf;
}

function changeOf(
  step: AccessStep,
  reload: Change | undefined,
  note: EditNote | undefined,
): Change | undefined {
  const { cause: manifest, previous } = step;
  const before = previous?.detail ?? manifest.detail;
  const files = changedFiles(before, manifest.detail);
  const differences = [...files, ...changedSettings(before, manifest.detail, reload)];
  if (differences.length === 0) return changeOfMembers(step);
  const lines = [...settingLines(before, manifest.detail, reload), ...files];
  const detail = { ...note, differences, lines };
  return { ...manifest, operation: 'ApplyChangedFiles', by: note?.by ?? manifest.by, detail };
}

/** Each broker has its own administrators, who come with its first start and go when it leaves the cluster. */
function changeOfMembers(step: AccessStep): Change | undefined {
  if (!administratorDifferences(step)?.length) return undefined;
  return {
    ...step.cause,
    operation: step.previous === undefined ? 'FirstStart' : 'ChangeMembers',
    detail: {},
  };
}

function changedFiles(before: Facts, after: Facts): string[] {
  // Entries without `trustFiles` record one digest for all trust bundles and `people_ca`.
  if (!before['trustFiles'] || !after['trustFiles'])
    return before['trustBundle'] === after['trustBundle'] ? [] : ['a trust bundle or people_ca changed'];
  const earlier = new Map(Object.entries(before['trustFiles']));
  const later = new Map(Object.entries(after['trustFiles']));
  return [...new Set([...earlier.keys(), ...later.keys()])].flatMap((key) => {
    if (!earlier.has(key)) return `${key} added`;
    if (!later.has(key)) return `${key} removed`;
    return earlier.get(key) === later.get(key) ? [] : `${key} changed`;
  });
}

function changedSettings(before: Facts, after: Facts, reload: Change | undefined): string[] {
  if (before['configuration'] === after['configuration']) return [];
  if (reload === undefined) return ['lastmile.yaml changed'];
  return reload.detail['changes'] ? [String(reload.detail['changes'])] : [];
}
