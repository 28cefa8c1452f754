import { expect, it } from 'vitest';
import { currentText } from './current-version.ts';

it('marks an older version that still gets the requests for its algorithm', () => {
  const versions = ['ES256', 'ES256', 'ES384'].map((name) => ({ state: 'active', algorithms: [name] }));
  expect(versions.map((one) => currentText(one, versions))).toEqual(['no', 'only for ES256', 'yes']);
});
