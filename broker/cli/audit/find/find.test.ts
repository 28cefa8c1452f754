import { expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/command-line.ts';

it("does not deny a signature that another broker's log may have", async ({ onTestFinished }) => {
  const cli = await CommandLine.start();
  onTestFinished(() => cli.stop());
  const find = () => cli.run(['audit', 'find', '--digest', 'a'.repeat(64)]);
  cli.answers('Query', { start: {} });
  expect(await find()).toMatchObject({ code: 4 });
  cli.answers('Query', { start: {}, otherOrigins: ['example.org/b'] });
  expect(await find()).toMatchObject({ code: 5, err: expect.stringContaining('the logs of example.org/b') });
});
