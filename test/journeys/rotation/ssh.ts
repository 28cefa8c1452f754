/** Logs in to an sshd through a long-running agent. Each login is a new ssh process and a new sshd child. */

import { expect } from 'vitest';
import { SERVER_ENV, SSHD } from '../../counterparts/debian-tools.ts';
import { configureSshd, SERVER } from '../../counterparts/sshd.ts';
import { Consumer, SIGNING } from './consumer.ts';

export class SshClient extends Consumer {
  readonly creates = { ssh: SIGNING };
  override readonly page = 'ssh';
  override readonly needsRollout = true;
  override readonly pauseMs = 1000;

  async start() {
    Object.assign(this.env, SERVER_ENV);
    this.fill['deploy@server.example.org'] = SERVER;
    this.fill['~/.ssh/authorized_keys'] = this.path('deploy.pub');
    await this.listen([SSHD, ...(await configureSshd(this.path('')))].join(' '));
    await this.listen(`lastmile-agent ssh --as ssh --ssh-key ssh/ssh --socket ${this.path('agent.sock')}`);
    await this.run('SSH_AUTH_SOCK=agent.sock ssh-add -L > deploy.pub');
  }

  async request(text: string) {
    const printed = await this.run(`SSH_AUTH_SOCK=agent.sock ssh -v ${SERVER} echo ${text} 2>&1`);
    expect(printed).toMatch(new RegExp(`^${text}$`, 'm'));
    return { versions: [Number(/.*Server accepts key: \S+@(\d+)/s.exec(printed)![1])] };
  }
}
