/** lastmile.yaml changes under load: limits, administrators and sessions; a busy token is removed and added again. */

import { deepEqual, equal, ok } from 'node:assert/strict';
import type { ControlClient } from '../../../../broker/client/control-client.ts';
import { type At, status, tokenOf } from '../../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../../fakes/instance-config.ts';

export async function changeConfiguration(instance: At, admin: ControlClient): Promise<void> {
  const before = await editYaml(instance, (yaml) => {
    yaml.set('limits', { max_deadline: '40s', max_stream_in_flight: 8 });
    yaml.setIn(['audit', 'checkpoint_interval'], '500ms');
    yaml.addIn(['administrators'], 'spiffe://example.org/human/on-call');
    yaml.setIn(['tokens', 0, 'sessions'], 3);
    yaml.deleteIn(['tokens', 1]);
  });
  equal((await reload(admin)).changes.length, 6);
  deepEqual(
    (await status(admin)).tokens.map(({ name, sessionsLimit }) => [name, sessionsLimit]),
    [['a', 3]],
  );
  await putFile(instance, 'lastmile.yaml', before);
  await reload(admin);
  const { state, keys } = tokenOf(await status(admin), 'b');
  ok(state === 'ready' && keys.length > 0, 'token b is not back with its keys');
}
