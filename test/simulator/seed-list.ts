/** Parses the option `--seeds`. */

import { InvalidArgumentError } from 'commander';

export function seedList(text: string): number[] {
  return text.split(',').flatMap((range) => {
    const [, first, last = first] = /^(\d{1,10})(?:-(\d{1,10}))?$/.exec(range) ?? [];
    const length = last - first + 1;
    if (!(length >= 1 && length <= 1e6))
      throw new InvalidArgumentError('Give seeds or ranges, such as 7,20-29.');
    return Array.from({ length }, (_, i) => Number(first) + i);
  });
}
