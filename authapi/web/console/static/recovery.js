// Runs in the page. During a rolling upgrade, nodes of two releases serve the modules, and these may not fit together.

/** Requests a module until a node of the page's release responds. The browser then caches it. @param {string} address */
async function cache(address) {
  for (let tries = 0; tries < 5; tries++) {
    const answer = await fetch(address);
    await answer.blob();
    if (answer.status === 429 || answer.headers.get('Cache-Control')?.includes('immutable')) return;
  }
}

try {
  await import('./main.js');
  if (history.state) history.replaceState(null, '');
} catch {
  const reloads = history.state?.reloads ?? 0;
  if (reloads < 3) {
    await Promise.allSettled(Array.from(document.querySelectorAll('link'), (link) => cache(link.href)));
    history.replaceState({ reloads: reloads + 1 }, '');
    location.reload();
  } else {
    history.replaceState(null, '');
    document.body.textContent = 'The console could not be loaded. Reload the page in a minute.';
  }
}

export {};
