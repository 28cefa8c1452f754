import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { SOFTHSM2_PATHS } from '../../broker/server/dev/module-path.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

describe('links between documents', () => {
  const documents = execFileSync('git', ['ls-files', '--', '*.md'], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n');
  const sources = execFileSync('git', ['ls-files', '--', '*.ts'], { cwd: root, encoding: 'utf8' })
    .trim()
    .split('\n')
    .filter((path) => existsSync(join(root, path)));

  const linkedFrom = (index: string) =>
    [...read(index).matchAll(/\]\(([^)#:]+)\)/g)].map(([, target = '']) => join(dirname(index), target));

  test("the manual's index, or the index of a part that it links to, links to every page", () => {
    const front = linkedFrom('docs/README.md');
    const parts = front.filter((page) => page.endsWith('/README.md'));
    const listed = new Set([...front, ...parts.flatMap(linkedFrom)]);
    const pages = documents.filter((path) => /^docs\/\w+\//.test(path));
    expect(pages.length).toBeGreaterThan(0);
    expect(pages.filter((page) => !listed.has(page))).toEqual([]);
  });

  test("the manual's index shows at most 25 pages beside the indexes of its parts", () => {
    const pages = linkedFrom('docs/README.md').filter((page) => !page.endsWith('/README.md'));
    expect(pages.length).toBeLessThanOrEqual(25);
  });

  test.each(documents)('%s links to files that exist', (document) => {
    const targets = [...read(document).matchAll(/\]\((?!https?:|#)([^)#\s]+)/g)].map(
      (match) => match[1] ?? '',
    );
    const missing = targets.filter((target) => !existsSync(join(root, dirname(document), target)));
    expect(missing).toEqual([]);
  });

  // Matches `steps.ts` and `api/wire/router.ts` by path suffix, and `KeyUseSteps.conclude` by its declaration.
  test.each(documents.filter((document) => document !== 'CHANGELOG.md'))(
    '%s names files and methods that exist',
    (document) => {
      const names = [...read(document).matchAll(/`([\w./-]+)`/g)].map((match) => match[1] ?? '');
      const paths = names.flatMap((name) => /^(?:\.\.?\/)*([\w./-]*[\w-]\.ts)$/.exec(name)?.[1] ?? []);
      expect(paths.filter((path) => !sources.some((source) => `/${source}`.endsWith(`/${path}`)))).toEqual(
        [],
      );
      const methods = names.flatMap((name) => [...name.matchAll(/^([A-Z]+[a-z0-9]\w*)\.([a-z]\w+)$/g)]);
      const isDeclared = ([, owner, method]: RegExpExecArray) =>
        sources.some((source) =>
          new RegExp(
            `^export (class|interface) ${owner}\\b[^]*?^  (async |readonly )?${method}[?:(]`,
            'm',
          ).test(read(source)),
        );
      expect(methods.filter((match) => !isDeclared(match)).map(([name]) => name)).toEqual([]);
    },
  );

  // Skips the import graph test, which uses fictitious paths.
  test('source files referenced in comments or started as programs exist', () => {
    const missing = sources
      .filter((path) => !path.startsWith('test/conformance/import-graph'))
      .flatMap((path) => {
        const source = read(path);
        const comments = source.match(/\/\*[\s\S]*?\*\/|(?<![:/])\/\/.*/g)?.join('\n') ?? '';
        const named = [
          ...comments.matchAll(/(?<![\w./$@-])(?:\.\.?\/)*((?:[\w.-]+\/)*[\w.-]*\w\.ts)\b(?!\/)/g),
        ]
          .map(([, name = '']) => name)
          .filter((name) => !sources.some((other) => `/${other}`.endsWith(`/${name}`)));
        const started = [...source.matchAll(/new URL\(\s*'([^':]+\.ts)',\s*import\.meta\.url/g)]
          .map(([, name = '']) => name)
          .filter((name) => !existsSync(join(root, dirname(path), name)));
        return [...named, ...started].map((name) => `${path}: ${name}`);
      });
    expect(missing).toEqual([]);
  });
});

describe('deploy/bootstrap.sh', () => {
  test('looks for SoftHSM2 in the places where init looks', () => {
    const script = read('deploy/bootstrap.sh');
    const places = /for path in \\\n([\s\S]*?); do/.exec(script)?.[1] ?? '';
    expect(places.split(/[\s\\]+/).filter((word) => word !== '')).toEqual([...SOFTHSM2_PATHS]);
  });
});

describe('broker launch commands', () => {
  test.each(['package.json', 'deploy/container/lastmile.sh', 'deploy/systemd/lastmile.service'])(
    '%s disables the SIGUSR1 inspector',
    (path) => {
      const starts = [...read(path).matchAll(/node (\S+) (?:--\S* )*\S*broker\/main\.[jt]s/g)];
      expect(starts.map((match) => match[1])).toEqual(['--disable-sigusr1']);
    },
  );
});
