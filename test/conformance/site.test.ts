/** Tests the documentation site's pages, navigation and link check, without VitePress. */

import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { deadLinks } from '../../docs/.vitepress/dead-links.ts';
import { sidebarOf } from '../../docs/.vitepress/navigation.ts';
import { collectPages } from '../../docs/.vitepress/pages.ts';

const ROOT = join(import.meta.dirname, '../..');

function folderWith(files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-site-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

test('the sidebar has every page of the manual', () => {
  const sidebar = JSON.stringify(sidebarOf(join(ROOT, 'docs')));
  const pages = globSync('*/*.md', { cwd: join(ROOT, 'docs') });
  expect(pages.filter((page) => !sidebar.includes(`"/${page.replace('README.md', '')}"`))).toEqual([]);
});

test('a linked file outside docs/ becomes a page, and code stays as written', () => {
  const root = folderWith({ 'docs/README.md': '[`a`](../deploy/a.yaml) `b[0](c)`', 'deploy/a.yaml': 'a: 1' });
  const pages = collectPages(root);
  expect(pages.get('index.md')).toBe('[`a`](./source/deploy/a-yaml.md) `b[0](c)`');
  expect(pages.get('source/deploy/a-yaml.md')).toContain('yaml\na: 1\n');
});

test.each([
  ['gone.md', 'docs/a.md: dead link gone.md'],
  ['../..', 'outside the repository'],
])('a link to %s stops the build', (link, message) => {
  expect(() => collectPages(folderWith({ 'docs/a.md': `[a](${link})` }))).toThrow(message);
});

test('the check of the built site reports exactly the dead links and anchors', () => {
  const links = ['./#here', '/base/', 'https://example.org/#x', './#gone', 'gone.html', '/a.html'];
  const site = folderWith({
    'index.html': '<h1 id="here">',
    'a.html': links.map((link) => `<a href="${link}">`).join(''),
  });
  expect(deadLinks(site, '/base/')).toEqual([
    'a.html: dead anchor ./#gone',
    'a.html: dead link gone.html',
    'a.html: dead link /a.html',
  ]);
});

test("the site's lock file names no registry", () => {
  expect(readFileSync(join(ROOT, 'docs/.vitepress/package-lock.json'), 'utf8')).not.toContain('"resolved"');
});
