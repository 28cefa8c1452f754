/** Every policy that the project shows, ships or generates loads without an error or a warning. */

import { generateKeyPairSync } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { APPROVERS } from '../../broker/cli/commands/demo/tour/cast.ts';
import { tourPolicy } from '../../broker/cli/commands/demo/tour/policy.ts';
import { productionPolicyYaml } from '../../broker/cli/commands/init/templates.ts';
import { POLICY_YAML } from '../../broker/server/dev/instance-files.ts';
import { checkPolicy } from '../../policy/load/check.ts';
import { formatSourceIssue } from '../../policy/source/source-issue.ts';
import { blocksOf } from '../fakes/commands/guide.ts';
import { completed, type Example, examplesIn, joined } from './policy-examples.ts';

const ROOT = join(import.meta.dirname, '../..');
const NOW = Date.parse('2026-11-23T12:00:00Z');
const DAY = 86_400_000;

const read = (file: string) => readFileSync(join(ROOT, file), 'utf8');
const filesOf = (patterns: string[]) =>
  globSync(patterns, { cwd: ROOT, exclude: ['**/node_modules'] }).sort();

/** A dry run must end soon, so its reader has chosen an `until` in the next days. */
function complaintsAbout(text: string): string[] {
  const until = /^ *until: "?([^"\s]+)/m.exec(text)?.[1];
  const now = until === undefined ? NOW : Date.parse(until) - DAY;
  const { issues, warnings } = checkPolicy(Buffer.from(text), { now });
  return [...issues, ...warnings].map(formatSourceIssue);
}

/** The rules for GitLab replace those for GitHub, and the approvers' accounts with them. */
function extendsEarlierParts({ isWhole, heading }: Example): boolean {
  return !isWhole && heading !== 'Use GitLab';
}

const pages = filesOf(['README.md', 'docs/**/*.md', 'deploy/**/*.md']).map((page) => ({
  page,
  examples: examplesIn(read(page)),
}));

describe('the README and the manual', () => {
  const examples = pages.flatMap(({ page, examples }) => examples.map((example) => ({ page, ...example })));

  it.each(examples)('$page:$line loads', ({ text, isWhole, sections }) => {
    expect(complaintsAbout(isWhole ? text : completed(sections))).toEqual([]);
  });

  const withSeveralParts = pages
    .map(({ page, examples }) => ({ page, parts: examples.filter(extendsEarlierParts) }))
    .filter(({ parts }) => parts.length > 1);

  it.each(withSeveralParts)('the parts of $page load together', ({ parts }) => {
    expect(complaintsAbout(completed(joined(parts)))).toEqual([]);
  });

  it('have no rule in a form that this test overlooks', () => {
    const overlooked = pages.flatMap(({ page, examples }) =>
      blocksOf(read(page))
        .filter(({ language, text }) => language !== 'text' && /\boperations:\s+[[-]/.test(text))
        .filter(({ line }) => !examples.some((example) => example.line === line))
        .map(({ line }) => `${page}:${line}`),
    );
    expect(overlooked).toEqual([]);
    expect(examples.length).toBeGreaterThan(70);
  });

  it("would fail with a plain rule beside the README's", () => {
    const [rule] = pages.find(({ page }) => page === 'README.md').examples[0].sections.rules;
    const plain = { id: 'plain', workloads: rule.workloads, keys: rule.keys, operations: rule.operations };
    expect(complaintsAbout(completed({ rules: [rule, plain] }))).not.toEqual([]);
  });
});

describe('shipped and generated policies', () => {
  it.each(filesOf(['deploy/**/policy.yaml']))('%s loads', (file) => {
    expect(complaintsAbout(read(file))).toEqual([]);
  });

  const production = productionPolicyYaml({
    administrator: 'spiffe://example.org/human/alice',
    trustDomain: 'example.org',
  });
  const jwk = () => generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });

  it.each(
    Object.entries({
      'the development instance': POLICY_YAML,
      '`init --production`': production,
      '`init --production`, with its example rule': production.replace(/^# (?=rules:| {2})/gm, ''),
      "the demo's tour": tourPolicy(new Map(APPROVERS.map(({ name }) => [name, jwk()])), NOW),
    }),
  )('that of %s loads', (_name, text) => {
    expect(complaintsAbout(text)).toEqual([]);
  });
});
