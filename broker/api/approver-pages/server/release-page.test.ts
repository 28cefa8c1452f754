import { expect, it } from 'vitest';
import { manifestPart } from '../pages/release.ts';

it.each([
  ['more files than the request counts', 'aa  one\nbb  two\n'],
  ['a further line that is not a file', 'aa  one\nhidden\n'],
  ['a line that is not a file', 'hidden\n'],
])("the approver's page refuses a list with %s", (_what, list) => {
  expect(() => manifestPart(Buffer.from(list), 1)).toThrow('do not approve it');
});
