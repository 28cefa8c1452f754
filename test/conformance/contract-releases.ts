/**
 * The public interface of each released version, in `contract-releases/VERSION.txt`. Each line has a subject and its
 * items: `usage lastmile sign: #1! --der --out=`. contract.ts covers the gRPC interface.
 * `VERSION.links` lists the links into the manual that the release printed, one on each line.
 *
 * `node test/conformance/contract-releases.ts` records the version in package.json. It never overwrites a list.
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { printedLinks } from './contract-links.ts';

const FOLDER = join(import.meta.dirname, 'contract-releases');

export const RELEASED_VERSIONS = readdirSync(FOLDER)
  .filter((file) => file.endsWith('.txt'))
  .map((file) => file.replace(/\.txt$/, ''));

export function releasedLinks(version: string): readonly string[] {
  return readFileSync(join(FOLDER, `${version}.links`), 'utf8')
    .trimEnd()
    .split('\n');
}

/** The items of a release as `subject: name`: those of contract-surface.ts, and those of contract-commands.ts. */
export function releasedItems(version: string): Record<'surface' | 'commandResults', readonly string[]> {
  const lines = readFileSync(join(FOLDER, `${version}.txt`), 'utf8')
    .trimEnd()
    .split('\n');
  const items = lines.flatMap((line) => {
    const [subject, names] = line.split(': ');
    return names!.split(' ').map((name) => `${subject}: ${name}`);
  });
  return {
    surface: items.filter((item) => !item.startsWith('run ')),
    commandResults: items.filter((item) => item.startsWith('run ')),
  };
}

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
  writeFileSync(join(FOLDER, `${version}.txt`), lines.join(''), { flag: 'wx' });
  writeFileSync(join(FOLDER, `${version}.links`), links.join(''), { flag: 'wx' });
}
