import { expect, it } from 'vitest';
import { Confirmations } from '../../shared/confirmations.ts';
import type { CliContext } from '../../shared/context.ts';
import { confirming } from './members.ts';

function confirm(change: Parameters<typeof confirming>[1], state: string): Confirmations {
  const confirmations = new Confirmations();
  const context = confirming({ onConfirmation: confirmations.record } as CliContext, change);
  const unconfirmed = [
    { origin: 'b', state },
    { origin: 'new', state: 'never-heard' },
  ];
  context.onConfirmation?.({ confirmed: ['a'], unconfirmed, takesAway: true, unsent: '' });
  return confirmations;
}

it('a removal is incomplete only while a running broker has not confirmed it', () => {
  expect(() => confirm({ removes: true }, 'behind').requireAll()).toThrow(
    expect.objectContaining({ exitCode: 5 }),
  );
  expect(() => confirm({ removes: true }, 'stopped').requireAll()).not.toThrow();
  expect(() => confirm({ added: 'new', removes: false }, 'behind').requireAll()).not.toThrow();
});

it('does not expect the new member to confirm its own addition', () => {
  expect(confirm({ added: 'new', removes: true }, 'stopped').text()).not.toContain('new');
});
