<div>
  <p>{{ $title }}</p>
  <input wire:model="draft">
  <p>The server has "{{ $draft }}".</p>
  <button wire:click="save">Save</button>
</div>
