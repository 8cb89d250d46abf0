// Reporting for the JavaScript scenarios.  ../README.md describes the protocol.
'use strict';

exports.runChecks = async (checks) => {
  for (const [name, check] of Object.entries(checks)) {
    const value = await check().then(JSON.stringify, (error) => `error: ${error}`);
    console.log(`\nRESULT\t${name}\t${value}`);
  }
};

exports.waitForFailover = () => {
  console.log('\nREADY');
  return new Promise((resolve) => process.stdin.on('end', resolve).resume());
};

exports.inParallel = (work, length = 4) => Promise.all(Array.from({ length }, (_, n) => work(n)));
