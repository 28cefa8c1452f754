/** Finds the links into the manual that a commit's programs print or ship, and checks that links lead somewhere. */

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const SHIPPED = ['broker', 'policy', 'hsm-adapters', 'deploy'];
const TEST = /\.test\.|_test\.go$|\/tests?\//;
const LIBRARY = /^(broker\/client|deploy\/clients)\//;
const COMMENT = /^\s*(\/?\*|\/\/)/;
const LINK = /([\w./-]+\.md)\b(#[\w-]+)?/g;
const PAGE_CONSTANT = /const (\w+) = '([\w./-]+\.md)'/g;
const ANCHOR_OF_CONSTANT = /\$\{([A-Z_]+)\}(?=#[\w-])/g;
const COMPUTED_LINK = /(\.md#[\w-]*|docs\/[\w/-]*)(\$\{(?!string\})|\{\{)/;
/** Prometheus completes this link with the ID of any alarm. */
const ALARM_LINK = 'docs/reference/alarms.md#{{ $labels.id }}';
/** The broker completes this link with the name of an HSM profile that can detect direct use. */
const VENDOR_LINK = /docs\/hsm\/\$\{profile\.name\}\.md#detect-direct-use/;
/** The descriptions in a schema are relative to the configuration's reference page. */
const REFERENCE_FOLDER = 'docs/reference';

const git = (...args: string[]): string =>
  execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', maxBuffer: 2 ** 28 });

/** Returns the links of `commit` as sorted paths in the repository, such as `docs/guides/upgrade.md#roll-back`. */
export function printedLinks(commit: string): readonly string[] {
  const files = new Set(git('ls-tree', '-r', '--name-only', commit).split('\n'));
  const links = [...printedText(commit)].flatMap(([file, text]) => {
    const folders = ['.', posix.dirname(file), REFERENCE_FOLDER];
    return [...expandTemplates(commit, file, text).matchAll(LINK)].flatMap(([, path = '', anchor = '']) => {
      const page = pageOf(path, folders, files);
      return page === undefined ? [] : [page + anchor];
    });
  });
  return [...new Set(links)].sort();
}

/** Returns the lines that may hold a link, by file. Users see no comments of the TypeScript, except the SDK's. */
function printedText(commit: string): Map<string, string> {
  const texts = new Map<string, string>();
  const matches = git('grep', '-IzE', '\\.md\\b|\\}#|docs/', commit, '--', ...SHIPPED);
  for (const match of matches.trimEnd().split('\n')) {
    const [file = '', line = ''] = match.slice(commit.length + 1).split('\0');
    if (TEST.test(file)) continue;
    const isForContributors = file.endsWith('.md') || (file.endsWith('.ts') && COMMENT.test(line));
    if (isForContributors && !LIBRARY.test(file)) continue;
    texts.set(file, `${texts.get(file) ?? ''}${line}\n`);
  }
  return texts;
}

/** Writes out each link that is built from a template. @throws Error for a template of an unknown form */
function expandTemplates(commit: string, file: string, text: string): string {
  const pages = new Map([...text.matchAll(PAGE_CONSTANT)].map(([, name, page]) => [name, page]));
  const expanded = text
    .replace(ALARM_LINK, () => `${alarmLinks(commit).join(' ')} `)
    .replace(VENDOR_LINK, () => vendorLinks(commit).join(' '))
    .replace(ANCHOR_OF_CONSTANT, (_, name: string) => {
      const page = pages.get(name);
      if (page === undefined) throw new Error(`${file}: declare the page ${name} in this file`);
      return page;
    });
  if (COMPUTED_LINK.test(expanded)) throw new Error(`${file}: write the page and anchor of each link out`);
  return expanded;
}

function alarmLinks(commit: string): string[] {
  const page = git('show', `${commit}:docs/reference/alarms.md`);
  return rowAnchors(page).map((id) => `docs/reference/alarms.md#${id}`);
}

function vendorLinks(commit: string): string[] {
  const pages = git('grep', '-l', '^#* Detect direct use$', commit, '--', 'docs/hsm').trimEnd().split('\n');
  return pages.map((page) => `${page.slice(commit.length + 1)}#detect-direct-use`);
}

/** Returns undefined for another project's document, and for README.md, which the examples sign. */
function pageOf(path: string, folders: readonly string[], files: ReadonlySet<string>): string | undefined {
  if (path === 'README.md') return undefined;
  const installed = path.replace(/^\/+opt\/lastmile\//, '');
  if (installed.startsWith('docs/')) return installed;
  return folders.map((folder) => posix.join(folder, installed)).find((page) => files.has(page));
}

const rowAnchors = (page: string): string[] =>
  [...page.matchAll(/<a id="([\w-]+)"><\/a>/g)].map(([, id = '']) => id);

/** Returns the anchors that GitHub and the site give a page. */
export function anchorsOf(page: string): readonly string[] {
  const prose = page.replace(/^ *(`{3,})[\s\S]*?^ *\1$/gm, '');
  const headings = [...prose.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
  return [...headings, ...rowAnchors(prose)];
}

/** Returns the links whose page or anchor is missing from the working tree. */
export function brokenLinks(links: readonly string[]): readonly string[] {
  return links.filter((link) => {
    const [page = '', anchor] = link.split('#');
    if (!existsSync(join(ROOT, page))) return true;
    return anchor !== undefined && !anchorsOf(readFileSync(join(ROOT, page), 'utf8')).includes(anchor);
  });
}
