import { DatabaseSync } from 'node:sqlite';
import { expect, it, vi } from 'vitest';
import { LogIndex } from './log-index.ts';

it('finds a rare operation by its term, not by going through every bundle: each start asks, while requests are held', () => {
  const index = new LogIndex(':memory:');
  using prepare = vi.spyOn(DatabaseSync.prototype, 'prepare');
  index.bundles({ kind: 'log', operation: 'log.key-list' }, 1e6, 64);
  const db = prepare.mock.contexts[0] as DatabaseSync;
  const steps = db
    .prepare(`EXPLAIN QUERY PLAN ${prepare.mock.calls[0]![0]}`)
    .all()
    .map(({ detail }) => detail);
  index.close();
  expect(steps[0]).toContain('(term=? AND bundle<?)');
  expect(steps.join()).not.toMatch(/SCAN|TEMP B-TREE/);
});
