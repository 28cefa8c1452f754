/**
 * The public interface of the previous release, in `contract-releases/VERSION.txt`. Each line has a subject and its
 * items: `usage lastmile sign: #1! --der --out=`. `VERSION.links` lists the links into the manual that the release
 * printed, one on each line. contract.ts covers the gRPC interface, and contract-removals.ts lists what may be missing.
 *
 * `node test/conformance/contract-releases.ts` records the version in package.json in place of the previous release.
 * It never overwrites a list.
 */

import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CONTRACT_FILE, storedContract } from './contract.ts';
import { printedLinks } from './contract-links.ts';
import { unintended } from './contract-removals.ts';

const FOLDER = join(import.meta.dirname, 'contract-releases');

function recordedLines(extension: string): readonly string[] {
  const [file, ...others] = readdirSync(FOLDER).filter((name) => name.endsWith(extension));
  if (file === undefined || others.length > 0) throw new Error(`${FOLDER} must have one ${extension} file`);
  return readFileSync(join(FOLDER, file), 'utf8').trimEnd().split('\n');
}

const recordedItems = recordedLines('.txt').flatMap((line) => {
  const [subject, names] = line.split(': ');
  return names!.split(' ').map((name) => `${subject}: ${name}`);
});

export const PREVIOUS_RELEASE = {
  /** The items of contract-surface.ts, as `subject: name`. */
  surface: recordedItems.filter((item) => !item.startsWith('run ')),
  /** The items of contract-commands.ts, in the same form. */
  commandResults: recordedItems.filter((item) => item.startsWith('run ')),
  links: recordedLines('.links'),
};

/** The released items that `current` lacks. A required argument or option (`!`) may become optional. */
export function missingItems(released: readonly string[], current: Iterable<string>): readonly string[] {
  const present = new Set(current);
  return released.filter((item) => !present.has(item) && !present.has(item.replace(/!$/, '')));
}

if (import.meta.main) {
  const { currentSurface } = await import('./contract-surface.ts');
  const { currentCommandResults } = await import('./contract-commands.ts');
  const items = [...new Set([...currentSurface(), ...(await currentCommandResults())])].sort();
  const unreadable = items.filter((item) => !/^[^:]+: \S+$/.test(item));
  if (unreadable.length > 0) throw new Error(`cannot store names with spaces: ${unreadable.join(', ')}`);
  const lines = [...Map.groupBy(items, (item) => item.split(': ')[0])].map(
    ([subject, group]) => `${subject}: ${group.map((item) => item.split(': ')[1]).join(' ')}\n`,
  );
  const links = printedLinks('HEAD').map((link) => `${link}\n`);
  const { version } = JSON.parse(readFileSync(join(import.meta.dirname, '../../package.json'), 'utf8'));
  const previousFiles = readdirSync(FOLDER);
  writeFileSync(join(FOLDER, `${version}.txt`), lines.join(''), { flag: 'wx' });
  writeFileSync(join(FOLDER, `${version}.links`), links.join(''), { flag: 'wx' });
  for (const file of previousFiles) rmSync(join(FOLDER, file));
  writeFileSync(CONTRACT_FILE, `${unintended(storedContract()).join('\n')}\n`);
}
