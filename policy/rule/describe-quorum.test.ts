import { expect, it } from 'vitest';
import { describeQuorum } from './describe-quorum.ts';

const seats = (approvals: number, ...groups: string[]) => ({ approvals, groups });

it.each([
  [seats(1, 'security'), '1 approval of security'],
  [seats(1, 'security', 'engineering'), '1 approval of security or engineering'],
  [seats(2, 'a', 'b', 'c'), '2 approvals of a or b or c'],
  [{ all: [seats(1, 'a', 'b'), seats(1, 'c')] }, '1 approval of a or b and 1 approval of c'],
  [{ any: [[seats(2, 'a', 'b')], [seats(1, 'c')]] }, 'either 2 approvals of a or b, or 1 approval of c'],
])('joins the groups that can fill one seat with "or" (%#)', (quorum, text) => {
  expect(describeQuorum({ ...quorum, withinMs: 3_600_000, uses: 1 })).toBe(`${text}, within 1h`);
});
