// The second factor, at a site that requires one and whose tokens last a few seconds. oathtool plays the authenticator app.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { until } from './cluster.js';

/** @typedef {import('./visitor.js').Visitor} Visitor */

/** @param {string} seed @param {string} time */
const codeOf = (seed, time) => execFileSync('oathtool', ['--totp', '--base32', '--now', time, seed], { encoding: 'utf8' }).trim();

/** Finishes an enrolment whose QR code is shown, and signs out. @param {Visitor} user */
async function enrol(user) {
  const seed = await user.copy('Setup key');
  await user.fill({ Code: codeOf(seed, 'now') });
  await user.send('Turn on');
  const recoveryCodes = (await user.copy('Recovery codes')).split('\n');
  await user.press('I have saved them');
  await user.visit('Account');
  await user.figure('Recovery codes left', '10');
  await user.press('Sign out');
  return { seed, recoveryCodes };
}

/** @param {Visitor} ada @param {string} password */
async function withPassword(ada, password) {
  await ada.press('Create an account');
  await ada.fill({ 'User name': 'ada', 'E-mail': 'ada@example.com', Password: password });
  await ada.send('Sign up');
  await ada.see('This service requires a second factor');
  await ada.fill({ Password: 'a typing mistake' });
  await ada.send('Set up');
  await ada.see('password is wrong');
  await ada.fill({ Password: password });
  await ada.send('Set up');
  await ada.page.waitForFunction(() => document.querySelector('canvas')?.getContext('2d').getImageData(0, 0, 1, 1).data[0] === 255);
  await ada.inspect('second-factor');
  const { seed } = await enrol(ada);
  await ada.fill({ 'User name or e-mail': 'ada', Password: password });
  await ada.send('Sign in');
  await ada.fill({ Code: codeOf(seed, '1 hour ago') });
  await ada.send('Sign in');
  await ada.see('wrong or already used');
  await ada.fill({ Code: codeOf(seed, '30 seconds') }); // the enrolment has spent the current code
  await ada.send('Sign in');
  await ada.visit('Account'); // this page makes no calls, so nothing renews the token
}

/** @param {Visitor} grace */
async function withProvider(grace) {
  await grace.press('Continue with GitHub');
  await grace.press('Allow');
  await grace.send('Set up');
  const { recoveryCodes } = await enrol(grace);
  await grace.press('Continue with GitHub');
  await grace.press('Allow');
  await grace.fill({ Code: recoveryCodes[0] });
  await grace.send('Sign in');
  await grace.visit('Account');
  await grace.figure('Recovery codes left', '9');
  await grace.fill({ Code: recoveryCodes[1] });
  await grace.send('Turn off');
  await grace.see('This service requires a second factor');
}

/** @param {Visitor} user */
async function signOutLate(user) {
  const context = user.page.context();
  await until('the token to expire', async () => !(await context.cookies()).some(({ name }) => name.endsWith('sluice-console')));
  const left = await context.cookies();
  assert.equal(left.length, 2);
  const [answer] = await Promise.all([user.page.waitForResponse(/\/logout$/), user.press('Sign out')]);
  assert.equal(answer.status(), 204);
  await user.control('Sign in').waitFor();
  assert.deepEqual(await context.cookies(), []);
  // A copy of the cookies is useless too.
  await context.addCookies(left);
  const [renewal] = await Promise.all([user.page.waitForResponse(/\/refresh$/), user.page.reload()]);
  assert.equal(renewal.status(), 401);
}

/** @param {() => Promise<Visitor>} open @param {string} password */
export async function walkSecondFactor(open, password) {
  const ada = await open();
  await withPassword(ada, password);
  await withProvider(await open());
  await signOutLate(ada);
}
