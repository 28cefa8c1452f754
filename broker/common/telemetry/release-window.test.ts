import { expect, it } from 'vitest';
import { outsideWindow } from './release-window.ts';

it.each(['0.9.0', '0.9.7', '0.10.0', '0.10.3', '0.11.0', '0.11.0-rc.1', '1.0.0'])(
  'lets %s run beside 0.10.0',
  (version) => expect(outsideWindow(version, '0.10.0')).toBeUndefined(),
);

it.each(['0.1.0', '0.8.0', '0.8.99', '0.12.0', '0.100.0', '1.1.0', '1.10.0', '2.0.0'])(
  'keeps %s apart from 0.10.0',
  (version) => {
    expect(outsideWindow(version, '0.10.0')).toBe(`release ${version}, which is not adjacent to 0.10.0`);
  },
);

it('does not guess which release preceded a major version', () => {
  expect(outsideWindow('0.10.0', '1.0.0')).toContain('not adjacent');
});

it.each([undefined, null, '', 10, '0.10', 'v0.10.0', '0.10.0\n', ['0.10.0']])(
  'refuses the version %j as unreadable',
  (version) => expect(outsideWindow(version, '0.10.0')).toContain('missing or unreadable'),
);
