import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** Appends `text` to the policy that `init` wrote. Certificate profiles in `text` replace its own, and must include `root`. */
export async function endPolicyWith(directory: string, text: string): Promise<void> {
  const file = join(directory, 'policy.yaml');
  let own = await readFile(file, 'utf8');
  if (/^certificateProfiles:/m.test(text)) own = own.replace(/^certificateProfiles:\n(?: .*\n)+/m, '');
  await writeFile(file, own + text);
}
