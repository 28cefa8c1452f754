import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** Appends `text` to the policy that `init` wrote, after removing its certificate profiles. */
export async function endPolicyWith(directory: string, text: string): Promise<void> {
  const file = join(directory, 'policy.yaml');
  const own = (await readFile(file, 'utf8')).replace(/^certificateProfiles:\n(?: .*\n)+/m, '');
  await writeFile(file, own + text);
}
