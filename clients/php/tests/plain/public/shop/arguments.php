<?php

declare(strict_types=1);

// A page that passes its settings as named arguments.

use Tidings\Live;

require __DIR__ . '/../../../../autoload.php';
Live::start(
    postReads: ['/shop/arguments.php'],
    url: getenv('TIDINGS_URL'),
    publicUrl: 'https://public.example',
    token: 'own-token',
    timeoutS: 30,
    entryPath: '/prefix/',
);
Live::nameRoute('/articles/:slug');
Live::follow('teams', maxAgeS: 300);
echo Live::script(nonce: 'own');
