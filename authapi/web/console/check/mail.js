// Accounts with a mail server: verifying, inviting, a forgotten password and a new address.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { until } from './cluster.js';

/** @typedef {import('./visitor.js').Visitor} Visitor */

/** Starts an SMTP server on loopback. `next` waits for a recipient's next mail with a link, and returns that link. */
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
      const mail = await until(`a mail to ${to}`, () => unread.find((text) => text.includes(`\nTo: ${to}\n`) && /^http/m.test(text)));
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
  async signUp(user, email, result = 'To use your account, open the link') {
    await user.press('Create an account');
    await user.fill({ 'E-mail': email, Password: this.password });
    await user.send('Sign up');
    await user.see(result);
  }

  /** Opens a link as a mail scanner does, which must change nothing. @param {string} link @param {string} text */
  async scan(link, text) {
    const scanner = await this.open(link);
    await scanner.see(text);
    assert(!scanner.sent.some((request) => request.includes('/api/')), 'opening the link has called the API');
    assert(!scanner.page.url().includes('code='), 'the code is still in the address');
    return scanner;
  }

  /** Opens a link in a new browser, and signs in. @param {string} link @param {string} email */
  async elsewhere(link, email) {
    const user = await this.scan(link, link.includes('kind=verify') ? 'Sign in to confirm' : 'To see the invitation');
    await user.fill({ 'User name or e-mail': email, Password: this.password });
    await user.send('Sign in');
    return user;
  }

  /** Loads a link afresh, as a click in a mail does. @param {Visitor} user @param {string} link */
  async click(user, link) {
    await user.page.goto('about:blank');
    await user.page.goto(link);
  }

  /** She mistypes her address, corrects it, and confirms it on her phone. @param {Visitor} vera */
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
    await vera.page.locator('dd', { hasText: 'vera@example.com unverified' }).waitFor();
    await vera.page.goto(await this.inbox.next('vera@exmaple.com'));
    await vera.send('Confirm the address');
    await vera.see('vera@example.com is not verified yet');
    await vera.inspect('address-unchanged');

    const phone = await this.elsewhere(link, 'vera@example.com');
    await phone.see('You are signed in as');
    await phone.inspect('confirm-address');
    for (const user of [phone, phone, vera]) {
      await this.click(user, link);
      await user.send('Confirm the address');
      await user.see('vera@example.com is your verified address');
    }
    await vera.inspect('address-verified');
    await vera.press('Open the console');
  }

  /** @param {Visitor} vera */
  async invite(vera) {
    await vera.visit('Organizations');
    await vera.change('New organization', { Name: 'Team' }, 'Create');
    await vera.press('Team');
    for (const address of ['gone+1@example.com', 'ivo@example.com', 'late@example.com']) {
      await vera.change('Add member', { 'User name or e-mail': address }, 'Add');
      await vera.row('Invitations', address).waitFor();
    }
    await vera.inspect('invitations');
    await vera.change('Withdraw: gone+1@example.com');
    await vera.row('Invitations', 'gone+1@example.com').waitFor({ state: 'detached' });

    const link = await this.inbox.next('ivo@example.com');
    const ivo = await this.scan(link, 'To see the invitation');
    await ivo.inspect('invited');
    await this.signUp(ivo, 'ivo@example.com');
    await ivo.send('Send a new link');
    // He opens the mail on another device.
    const phone = await this.elsewhere(await this.inbox.next('ivo@example.com'), 'ivo@example.com');
    await phone.send('Confirm the address');
    await phone.press('See your invitation');
    await phone.figure('From', 'vera@example.com');
    await phone.inspect('invitation');
    await phone.press('Not now');
    await phone.visit('Organizations');
    await phone.row('Invitations', 'Team', 'vera@example.com').waitFor();
    await ivo.press('Continue');
    await ivo.send('Accept: Team');
    await ivo.see('The invitation is accepted');
    await ivo.see('You have joined “Team”, with the role member');

    await this.click(ivo, link);
    for (const user of [ivo, await this.elsewhere(link, 'ivo@example.com')]) {
      await user.see('No invitation is open');
      await user.row('Your organizations', 'Team', 'member').waitFor();
    }
    await ivo.inspect('no-invitation');
    await vera.page.reload();
    await vera.row('Members', 'invited as ivo@example.com').waitFor();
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

    await this.click(vera, link);
    for (const user of [vera, scanner]) {
      await user.fill({ 'User name or e-mail': 'vera@example.com', 'New password': 'a second use of the link' });
      await user.send('Set the password');
      await user.see('This link has changed nothing');
    }
    await scanner.inspect('reset-used');
    await scanner.press('Ask for a new link');
    await scanner.control('Send a link').waitFor();
    await vera.press('Back');
  }

  /** Her new password has ended an invitation. @param {Visitor} vera */
  async inviteAgain(vera) {
    const address = 'late@example.com';
    const link = await this.inbox.next(address);
    const late = await this.open(link);
    await this.signUp(late, address);
    await this.click(late, await this.inbox.next(address));
    await late.send('Confirm the address');
    await this.click(late, link);
    await late.see('No invitation is open');

    await vera.visit('Organizations');
    await vera.press('Team');
    await vera.row('Invitations', address, 'ended', 'password changed').waitFor();
    await vera.inspect('invitation-ended');
    await vera.change(`Invite again: ${address}`);
    await late.page.goto(await this.inbox.next(address));
    await late.send('Decline: Team');
    await late.see('The invitation is declined');
  }

  /** A stranger has registered her address. She opens the reset's link in another browser. @param {string} url */
  async reclaim(url) {
    const [stranger, rosa] = [await this.open(url), await this.open(url)];
    await this.signUp(stranger, 'rosa@example.com');
    await this.inbox.next('rosa@example.com');
    await rosa.press('Create an account');
    await rosa.fill({ 'E-mail': 'rosa@example.com', Password: this.password });
    await rosa.press('Sign up');
    const phone = await this.reset(rosa, 'rosa@example.com');
    await phone.inspect('reset-done');
    await phone.press('Open the console');
    await phone.visit('Keys');
  }

  /** An unverified account has another member. @param {string} url @param {(line: string) => Promise<string>} shell */
  async inherit(url, shell) {
    const created = await shell('sluice user create olga olga@example.com 2>&1');
    await shell(`sluice member add ${/org_\w+/.exec(created)?.[0]} ivo --role admin`);
    const olga = await this.reset(await this.open(url), 'olga@example.com');
    await olga.row('Members who still have access', 'ivo', 'admin').waitFor();
    await olga.inspect('reset-members');
  }

  /** Asks for a reset, and returns the new browser that has used its link. @param {Visitor} user @param {string} email */
  async reset(user, email) {
    await user.press('Forgot your password?');
    await user.control('Send a link').waitFor();
    await user.fill({ 'User name or e-mail': email });
    await user.send('Send a link');
    const phone = await this.scan(await this.inbox.next(email), 'Choose a new password');
    await phone.fill({ 'User name or e-mail': email, 'New password': 'ten kites over the dune' });
    await phone.send('Set the password');
    await phone.see('Your password is changed');
    return phone;
  }

  /** @param {Visitor} vera */
  async move(vera) {
    await vera.visit('Account');
    await vera.press('Change the address');
    await vera.fill({ 'New e-mail': 'vera@example.org', 'Your password': this.password });
    await vera.send('Send a link to the new address');
    await vera.inspect('own-address');
    const link = await this.inbox.next('vera@example.org');
    const stranger = await this.elsewhere(link, 'late@example.com');
    await stranger.send('Confirm the address');
    await stranger.see('This link has changed nothing');
    await vera.page.goto(link);
    await vera.page.reload();
    await vera.send('Confirm the address');
    await vera.see('vera@example.org is your verified address');
    await this.click(vera, link);
    await vera.send('Confirm the address');
    await vera.see(/vera@example.org is (already )?your verified address/);
    await vera.press('Open the console');
    await vera.visit('Account');
    await vera.page.locator('dd', { hasText: 'vera@example.org verified' }).waitFor();
  }

  /** A mailbox gets five mails of a kind. The pages must not promise a sixth. @param {string} url @param {Visitor} vera */
  async overTheLimit(url, vera) {
    const [mia, tagged] = [await this.open(url), await this.open(url)];
    await this.signUp(mia, 'mia@example.com');
    for (let mail = 2; mail <= 5; mail++) {
      await mia.send('Send a new link');
      await mia.see('A link is on its way');
    }
    await mia.send('Send a new link');
    await mia.see('Try again in');
    await this.signUp(tagged, 'mia+2@example.com', 'no mail was sent');

    await vera.visit('Organizations');
    await vera.press('Team');
    for (let mail = 1; mail <= 6; mail++) await vera.change('Add member', { 'User name or e-mail': 'mia@example.com' }, 'Add');
    await vera.see('The address was invited, but no mail was sent');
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
 * @param {{users: string[], link: string, shell: (line: string) => Promise<string>}} cluster sends its mail to inbox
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
  await story.inviteAgain(vera);
  await story.move(vera);
  await story.reclaim(url);
  await story.inherit(url, cluster.shell);
  await story.overTheLimit(url, vera);
  await story.withoutTheMail(url, await open(cluster.link));
}
