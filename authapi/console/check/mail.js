// Accounts with a mail server: verifying, inviting, a forgotten password and a new address.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { until } from './cluster.js';

/** @typedef {import('./visitor.js').Visitor} Visitor */

/** Starts an SMTP server on loopback. `next` waits for a recipient's next mail, and returns its link. */
export async function startInbox() {
  /** @type {string[]} */
  const unread = [];
  const server = createServer((socket) => {
    /** @type {string[] | null} */
    let message = null;
    socket.on('error', () => socket.destroy()).write('220 ready\r\n');
    createInterface({ input: socket, crlfDelay: Infinity }).on('line', (line) => {
      if (message && line !== '.') return message.push(line);
      if (message) unread.push(message.join('\n'));
      message = line === 'DATA' ? [] : null;
      return socket.write(`${{ DATA: 354, QUIT: 221 }[line] ?? 250} ok\r\n`);
    });
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return {
    variables: { SLUICE_MAIL__URL: `smtp://127.0.0.1:${server.address().port}`, SLUICE_MAIL__FROM: 'accounts@example.com' },
    /** @param {string} to */
    async next(to) {
      const mail = await until(`a mail to ${to}`, () => unread.find((text) => text.includes(`\nTo: ${to}\n`)));
      unread.splice(unread.indexOf(mail), 1);
      return /^http\S+$/m.exec(mail)?.[0] ?? '';
    },
  };
}

/** One telling of the story. Each step builds on those before it. */
class Story {
  /** @param {(url: string) => Promise<Visitor>} open @param {Awaited<ReturnType<typeof startInbox>>} inbox @param {string} password */
  constructor(open, inbox, password) {
    this.open = open;
    this.inbox = inbox;
    this.password = password;
  }

  /** @param {Visitor} user @param {string} email */
  async signUp(user, email) {
    await user.press('Create an account');
    await user.fill({ 'E-mail': email, Password: this.password });
    await user.send('Sign up');
    await user.see('To use your account, open the link');
  }

  /** Opens a link as a mail scanner does, which must change nothing. @param {string} link @param {string} text */
  async scan(link, text) {
    const scanner = await this.open(link);
    await scanner.see(text);
    assert(!scanner.sent.some((request) => request.includes('/api/')), 'opening the link has called the API');
    assert(!scanner.page.url().includes('code='), 'the code is still in the address');
    return scanner;
  }

  /** She mistypes her address, corrects it, and is let in. @param {Visitor} vera */
  async verify(vera) {
    await this.signUp(vera, 'vera@exmaple.com');
    await vera.press('Continue');
    await vera.see('not verified yet');
    await vera.press('Change the address');
    await vera.fill({ 'New e-mail': 'vera@example.com', 'Your password': this.password });
    await vera.inspect('locked');
    await vera.send('Send a link to the new address');
    await vera.see('on its way to vera@example.com');
    const link = await this.inbox.next('vera@example.com');
    await this.scan(link, 'Sign in to confirm');
    await vera.page.goto(link);
    await vera.see('You are signed in as');
    await vera.inspect('confirm-address');
    await vera.send('Confirm the address');
    await vera.see('vera@example.com is your verified address');
  }

  /** @param {Visitor} vera */
  async invite(vera) {
    await vera.visit('Organizations');
    await vera.change('New organization', { Name: 'Team' }, 'Create');
    await vera.press('Team');
    for (const address of ['gone+1@example.com', 'ivo@example.com']) {
      await vera.change('Add member', { 'User name or e-mail': address }, 'Add');
      await vera.row('Invitations', address).waitFor();
    }
    await vera.inspect('invitations');
    await vera.change('Withdraw: gone+1@example.com');
    await vera.row('Invitations', 'gone+1@example.com').waitFor({ state: 'detached' });

    const ivo = await this.scan(await this.inbox.next('ivo@example.com'), 'To see the invitation');
    await ivo.inspect('invited');
    await this.signUp(ivo, 'ivo@example.com');
    await ivo.send('Send a new link');
    // He opens the mail on another device.
    const phone = await this.scan(await this.inbox.next('ivo@example.com'), 'Sign in to confirm');
    await phone.fill({ 'User name or e-mail': 'ivo@example.com', Password: this.password });
    await phone.send('Sign in');
    await phone.send('Confirm the address');
    await phone.row('Invitations', 'Team').waitFor();
    await ivo.press('Continue');
    await ivo.change('Accept: Team');
    await ivo.row('Organizations', 'Team', 'member').waitFor();
  }

  /** She has a key and a second factor. @param {Visitor} vera */
  async forget(vera) {
    await vera.visit('Keys');
    await vera.change('New key', { Name: 'nightly job' }, 'Create key');
    await vera.press('Done');
    await vera.visit('Account');
    await vera.fill({ Password: this.password });
    await vera.send('Set up');
    await vera.fill({ Code: execFileSync('oathtool', ['--totp', '--base32', await vera.copy('Setup key')], { encoding: 'utf8' }).trim() });
    await vera.send('Turn on');
    const [recoveryCode] = (await vera.copy('Recovery codes')).split('\n');
    await vera.press('Sign out');

    await vera.press('Forgot your password?');
    await vera.fill({ 'User name or e-mail': 'vera@example.com' });
    await vera.send('Send a link');
    await vera.see('If this account exists');
    await vera.inspect('forgot');
    const link = await this.inbox.next('vera@example.com');
    const scanner = await this.scan(link, 'Choose a new password');
    await vera.page.goto(link);
    this.password = 'eight owls on a wire';
    await vera.fill({ 'New password': this.password, 'User name or e-mail': 'vera@example.com' });
    await vera.send('Set the password');
    await vera.fill({ Code: recoveryCode });
    await vera.inspect('reset');
    await vera.send('Set the password');
    await vera.row('Keys that still work', 'nightly job').waitFor();
    await vera.inspect('reset-keys');
    await vera.press('Continue');

    await scanner.fill({ 'User name or e-mail': 'vera@example.com', 'New password': 'a second use of the link' });
    await scanner.send('Set the password');
    await scanner.see('The link is used or expired');
  }

  /** @param {Visitor} vera */
  async move(vera) {
    await vera.visit('Account');
    await vera.press('Change the address');
    await vera.fill({ 'New e-mail': 'vera@example.org', 'Your password': this.password });
    await vera.send('Send a link to the new address');
    await vera.inspect('own-address');
    await vera.page.goto(await this.inbox.next('vera@example.org'));
    await vera.page.reload();
    await vera.send('Confirm the address');
    await vera.visit('Account');
    await vera.page.locator('dd', { hasText: 'vera@example.org verified' }).waitFor();
  }

  /** An operator lets one locked user in, and another deletes the account. @param {string} url @param {Visitor} operator */
  async withoutTheMail(url, operator) {
    const [una, dora] = [await this.open(url), await this.open(url)];
    await this.signUp(una, 'una@example.com');
    await this.signUp(dora, 'dora@example.com');
    await dora.page.getByText('Delete this account').press('Enter');
    await dora.fill({ Password: this.password });
    await dora.press('Delete the account');
    await dora.control('Sign in').waitFor();

    await operator.visit('Users');
    await operator.row('Users', 'una@example.com', 'unverified', 'locked').waitFor();
    await operator.inspect('users-verified');
    await operator.press('una');
    await operator.begin('Set e-mail', { 'The address is': 'true' });
    await operator.see('--verified');
    await operator.send('Save');
    await operator.figure('E-mail', 'verified');
    await una.press('Continue');
    await una.visit('Keys');
  }
}

/**
 * @param {(url: string) => Promise<Visitor>} open
 * @param {{users: string[], link: string}} cluster sends its mail to inbox
 * @param {Awaited<ReturnType<typeof startInbox>>} inbox
 * @param {string} password
 */
export async function walkMail(open, cluster, inbox, password) {
  const url = `${cluster.users[0]}/console/`;
  const story = new Story(open, inbox, password);
  const vera = await open(url);
  await story.verify(vera);
  await story.invite(vera);
  await story.forget(vera);
  await story.move(vera);
  await story.withoutTheMail(url, await open(cluster.link));
}
