import { describe, expect, test } from 'vitest';
import { isFirmwareCondition, matchesFirmware } from './firmware.ts';

describe('firmware is compared number by number', () => {
  test.each([
    ['7.10', '>7.9', true],
    ['7.8', '>=7.8', true],
    ['7.8', '>7.8', false],
    ['7.8', '=7.8', true],
    ['7.8', '<= 7', true],
    ['10.0', '<9.5', false],
    ['7.8.4', '>=7.8.4', true],
    ['7.8.10', '<7.8.4', false],
    // Two numbers decide it without the third.
    ['7.9', '>=7.8.4', true],
    ['7.7', '>=7.8.4', false],
    ['7.8', '>=7.8.0', true],
    ['7.8', '<7.8.0', false],
  ])('%s %s: %s', (firmware, condition, expected) => {
    expect(matchesFirmware(firmware, condition)).toBe(expected);
  });

  test.each([
    ['7.8', '>=7.8.4'],
    ['7.8', '<7.8.4'],
    ['7.8', '=7.8.0'],
    ['', '>=1'],
    ['v7', '>=1'],
  ])('%j does not tell whether it is %s', (firmware, condition) => {
    expect(matchesFirmware(firmware, condition)).toBeUndefined();
  });

  test.each(['7.8', '', '>=', '>=7.', '>=7.8.4-beta', '~7.8', '>=1.2.3.4.5'])(
    '%j asks for nothing',
    (text) => {
      expect(isFirmwareCondition(text)).toBe(false);
      expect(() => matchesFirmware('7.8', text)).toThrow('not a valid firmware condition');
    },
  );
});
