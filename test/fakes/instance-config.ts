/** Changes the files of a running instance as its operator does. */

import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Document, parseDocument } from 'yaml';
import type { ControlClient } from '../../broker/client/control-client.ts';
import type { At } from './instance/instance-clients.ts';

/** Replaces the file atomically. */
export async function putFile({ directory }: At, name: string, text: string): Promise<void> {
  const file = join(directory, name);
  await writeFile(`${file}.part`, text, { mode: 0o600 });
  await rename(`${file}.part`, file);
}

/** @returns the previous text */
export async function editYaml(
  at: At,
  edit: (yaml: Document) => unknown,
  name = 'lastmile.yaml',
): Promise<string> {
  const before = await readFile(join(at.directory, name), 'utf8');
  const yaml = parseDocument(before);
  edit(yaml);
  await putFile(at, name, yaml.toString({ lineWidth: 0 }));
  return before;
}

/** `lastmile config reload`. @throws if any file is rejected */
export async function reload(admin: ControlClient) {
  const answer = await admin.admin('ReloadConfiguration', {}, { deadlineMs: 30_000 });
  if (answer.refusedFiles.length > 0) throw new Error(answer.refusedFiles.join('; '));
  return answer;
}
